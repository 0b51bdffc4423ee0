/* Copies Ethernet frames between two new tap devices, adding delay and loss. It does not need netem in the kernel.
 *
 *     delay_line TAP TAP DELAY_MS JITTER_MS LOSS_PERCENT SEED
 *
 * Prints "ready" once the devices exist. Jitter never reorders frames, as in a queue. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <time.h>
#include <unistd.h>

#define CAPACITY 65536 /* frames in flight per direction; more are dropped */
#define BATCH 64       /* frames read before due ones are sent */

struct frame { double due; ssize_t size; char *data; };
static struct direction { struct frame frames[CAPACITY]; unsigned head, tail; } directions[2];
static double delay, jitter, loss;

static double now(void) {
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return t.tv_sec + t.tv_nsec / 1e9;
}

static int open_tap(const char *name) {
    struct ifreq request = {.ifr_flags = IFF_TAP | IFF_NO_PI};
    int fd = open("/dev/net/tun", O_RDWR | O_NONBLOCK);
    snprintf(request.ifr_name, IFNAMSIZ, "%s", name);
    if (fd < 0 || ioctl(fd, TUNSETIFF, &request) < 0) {
        perror("/dev/net/tun");
        exit(1);
    }
    return fd;
}

static void receive(int fd, struct direction *queue) {
    static char buffer[65536];
    ssize_t size;
    for (int count = 0; count < BATCH && (size = read(fd, buffer, sizeof buffer)) > 0; count++) {
        char *data;
        if (drand48() < loss || queue->tail - queue->head == CAPACITY || !(data = malloc(size)))
            continue;
        double due = now() + delay + jitter * (2 * drand48() - 1);
        queue->frames[queue->tail++ % CAPACITY] = (struct frame){due, size, memcpy(data, buffer, size)};
    }
}

/* Returns the seconds until the next frame is due. */
static double transmit(int fd, struct direction *queue) {
    for (; queue->head != queue->tail; queue->head++) {
        struct frame *frame = &queue->frames[queue->head % CAPACITY];
        double wait = frame->due - now();
        if (wait > 0)
            return wait;
        (void)!write(fd, frame->data, frame->size); /* A device that is down loses the frame. */
        free(frame->data);
    }
    return 60;
}

int main(int argc, char **argv) {
    if (argc != 7) {
        fputs("usage: delay_line TAP TAP DELAY_MS JITTER_MS LOSS_PERCENT SEED\n", stderr);
        return 2;
    }
    struct pollfd taps[2] = {{open_tap(argv[1]), POLLIN, 0}, {open_tap(argv[2]), POLLIN, 0}};
    delay = atof(argv[3]) / 1e3;
    jitter = atof(argv[4]) / 1e3;
    loss = atof(argv[5]) / 100;
    srand48(atol(argv[6]));
    puts("ready");
    fflush(stdout);
    for (;;) {
        double forward = transmit(taps[1].fd, &directions[0]), back = transmit(taps[0].fd, &directions[1]);
        double wait = forward < back ? forward : back;
        ppoll(taps, 2, &(struct timespec){(time_t)wait, (long)((wait - (time_t)wait) * 1e9)}, NULL);
        for (int side = 0; side < 2; side++) {
            if (taps[side].revents & POLLERR)
                return 1; /* The device was deleted. */
            if (taps[side].revents & POLLIN)
                receive(taps[side].fd, &directions[side]);
        }
    }
}
