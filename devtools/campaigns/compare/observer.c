/* Clients that watch one node as real programs do. Each reconnects forever, and prints "TIME EVENT ..." on the monotonic clock.
 *
 *     observer quorum      follows notifications, like Pacemaker:  view QUORATE MEMBER...
 *     observer poll        calls votequorum_getinfo, like sbd:     asked, then answered QUORATE DEVICE_VOTES
 *     observer traffic NODE PROBE_SECONDS QUIET_SECONDS SIZE RATE WINDOW SECONDS [GROUP]
 *                          sends and checks messages:              waiting, got NODE STREAM NUMBER SIZE, damaged ..., group MEMBERS
 *
 * All print "lost" when their connection ends. The traffic client sends small probes, one at a time. A byte on stdin suspends
 * them for QUIET_SECONDS and starts the load: RATE messages of SIZE bytes per second for SECONDS, at most WINDOW undelivered.
 * On SIGTERM, it leaves its group and exits. */
#include <corosync/cpg.h>
#include <corosync/quorum.h>
#include <corosync/votequorum.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define RECONNECT_MS 100
#define POLL_MS 250
#define RETRY_SECONDS 0.02
#define say(format, ...) printf("%.3f " format "\n", now(), ##__VA_ARGS__)

static double now(void) {
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return t.tv_sec + t.tv_nsec / 1e9;
}

static void pause_ms(int ms) { poll(NULL, 0, ms); }

static void on_quorum(quorum_handle_t handle, uint32_t quorate, uint64_t ring, uint32_t count, uint32_t *members) {
    printf("%.3f view %u", now(), quorate);
    while (count--)
        printf(" %u", *members++);
    puts("");
}

static void follow_quorum(void) {
    quorum_callbacks_t callbacks = {on_quorum};
    quorum_handle_t handle;
    uint32_t type;
    cs_error_t result;
    if (quorum_initialize(&handle, &callbacks, &type) != CS_OK)
        return;
    while ((result = quorum_trackstart(handle, CS_TRACK_CURRENT | CS_TRACK_CHANGES)) == CS_ERR_TRY_AGAIN)
        pause_ms(RECONNECT_MS);
    while (result == CS_OK || result == CS_ERR_TRY_AGAIN)
        result = quorum_dispatch(handle, CS_DISPATCH_ONE);
    say("lost");
    quorum_finalize(handle);
}

static void poll_votes(void) {
    votequorum_handle_t handle;
    struct votequorum_info info;
    cs_error_t result;
    if (votequorum_initialize(&handle, NULL) != CS_OK)
        return;
    for (;; pause_ms(POLL_MS)) {
        say("asked");
        while ((result = votequorum_getinfo(handle, 0, &info)) == CS_ERR_TRY_AGAIN)
            pause_ms(RECONNECT_MS);
        if (result != CS_OK)
            break;
        say("answered %d %d", !!(info.flags & VOTEQUORUM_INFO_QUORATE), !!(info.flags & VOTEQUORUM_INFO_QDEVICE_CAST_VOTE));
    }
    say("lost");
    votequorum_finalize(handle);
}

/* A stream is the messages of one connection. Every word of a message depends on its sender, stream, number and position. */
enum { STREAM, NUMBER, SIZE, HEADER_WORDS };
#define PROBE_SIZE (4 * (HEADER_WORDS + 1))
static uint32_t node, stream, sent, load_size, load_window, load_pending, probe_pending, joined, *buffer;
static double probe_seconds, quiet_seconds, load_rate, load_seconds, load_next, load_ends;
static struct cpg_name group = {7, "compare"};
static volatile sig_atomic_t terminated;

static void on_terminate(int number) { terminated = 1; }

static uint32_t word(uint32_t sender, const uint32_t *header, uint32_t position) {
    return (sender * 7919 + header[STREAM]) * 104729 + header[NUMBER] * 2654435761u + position;
}

static void on_message(cpg_handle_t handle, const struct cpg_name *group, uint32_t sender, uint32_t pid, void *data, size_t size) {
    const uint32_t *words = data;
    int intact = size >= PROBE_SIZE && words[SIZE] == size;
    for (size_t position = HEADER_WORDS; intact && position < size / 4; position++)
        intact = words[position] == word(sender, words, position);
    if (!intact) {
        say("damaged %u %zu", sender, size);
        return;
    }
    say("got %u %u %u %zu", sender, words[STREAM], words[NUMBER], size);
    if (sender == node && words[STREAM] == stream)
        --*(size == PROBE_SIZE ? &probe_pending : &load_pending);
}

static void on_group(cpg_handle_t handle, const struct cpg_name *group, const struct cpg_address *members, size_t count,
                     const struct cpg_address *left, size_t left_count, const struct cpg_address *came, size_t came_count) {
    joined = 1;
    say("group %zu", count);
}

static int send_message(cpg_handle_t handle, uint32_t size) {
    buffer[STREAM] = stream, buffer[NUMBER] = sent, buffer[SIZE] = size;
    for (uint32_t position = HEADER_WORDS; position < size / 4; position++)
        buffer[position] = word(node, buffer, position);
    if (cpg_mcast_joined(handle, CPG_TYPE_AGREED, &(struct iovec){buffer, size}, 1) != CS_OK)
        return 0; /* If the connection has ended, cpg_dispatch says so. */
    sent++;
    return 1;
}

static void exchange_messages(void) {
    cpg_callbacks_t callbacks = {on_message, on_group};
    struct pollfd inputs[2] = {{-1, POLLIN, 0}, {load_ends ? -1 : STDIN_FILENO, POLLIN, 0}};
    cpg_handle_t handle;
    cs_error_t result;
    double probe_next = 0;
    int announced = 0;
    if (cpg_initialize(&handle, &callbacks) != CS_OK)
        return;
    stream++;
    sent = load_pending = probe_pending = joined = 0;
    while ((result = cpg_join(handle, &group)) == CS_ERR_TRY_AGAIN)
        pause_ms(RECONNECT_MS);
    cpg_fd_get(handle, &inputs[0].fd);
    while (result == CS_OK || result == CS_ERR_TRY_AGAIN) {
        double time = now(), wake = time + probe_seconds;
        if (joined && !probe_pending && time >= probe_next) {
            if (!announced)
                say("waiting");
            probe_pending = send_message(handle, PROBE_SIZE);
            announced = !probe_pending;
            /* All nodes probe at the same moments, so that one burst of token rotations serves them. */
            probe_next = probe_pending ? ((long)(time / probe_seconds) + 1) * probe_seconds : time + RETRY_SECONDS;
        }
        if (joined && !probe_pending)
            wake = probe_next;
        while (joined && load_size && time < load_ends && load_pending < load_window) {
            if (load_next <= time && send_message(handle, load_size)) {
                load_pending++;
                load_next += 1 / load_rate;
                continue;
            }
            double retry = load_next > time ? load_next : time + RETRY_SECONDS;
            wake = retry < wake ? retry : wake;
            break;
        }
        poll(inputs, 2, (int)((wake - time) * 1000) + 1);
        if (inputs[1].revents) {
            inputs[1].fd = -1;
            load_next = now();
            load_ends = load_next + load_seconds;
            probe_next = load_next + quiet_seconds;
        }
        if (terminated) {
            cpg_leave(handle, &group);
            break;
        }
        result = cpg_dispatch(handle, CS_DISPATCH_ALL);
    }
    say("lost");
    cpg_finalize(handle);
}

int main(int argc, char **argv) {
    void (*observe)(void);
    if (argc == 2 && !strcmp(argv[1], "quorum")) {
        observe = follow_quorum;
    } else if (argc == 2 && !strcmp(argv[1], "poll")) {
        observe = poll_votes;
    } else if ((argc == 9 || argc == 10) && !strcmp(argv[1], "traffic")) {
        observe = exchange_messages;
        node = atoi(argv[2]), probe_seconds = atof(argv[3]), quiet_seconds = atof(argv[4]), load_size = atoi(argv[5]) / 4 * 4;
        load_rate = atof(argv[6]), load_window = atoi(argv[7]), load_seconds = atof(argv[8]);
        buffer = malloc(load_size + PROBE_SIZE);
        if (argc == 10)
            group.length = snprintf(group.value, sizeof group.value, "%.100s", argv[9]);
        signal(SIGTERM, on_terminate);
    } else {
        fputs("usage: observer quorum | poll | traffic NODE PROBE_SECONDS QUIET_SECONDS SIZE RATE WINDOW SECONDS [GROUP]\n",
              stderr);
        return 2;
    }
    signal(SIGPIPE, SIG_IGN);
    setvbuf(stdout, NULL, _IOLBF, 0);
    for (; !terminated; pause_ms(RECONNECT_MS))
        observe();
}
