/* calls CALL SECONDS: repeats one client call, and prints how often, and its own CPU time, as JSON.
 * calls populate CLIENTS KEYS: sets KEYS keys, and keeps CLIENTS cpg clients, each in its own group, for ten minutes. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include <corosync/cfg.h>
#include <corosync/cmap.h>
#include <corosync/cpg.h>
#include <corosync/quorum.h>
#include <corosync/votequorum.h>

#define CHECKED(call)                                                \
	do {                                                         \
		int error;                                           \
		while ((error = (call)) == CS_ERR_TRY_AGAIN) {       \
			usleep(1000);                                \
		}                                                    \
		if (error != CS_OK) {                                \
			printf("%s failed with %d\n", #call, error); \
			exit(1);                                     \
		}                                                    \
	} while (0)

static uint64_t map, statistics, groups, cfg, quorum, votes;
static struct cpg_name first_group = {.length = 6, .value = "group0"}, own_group = {.length = 3, .value = "own"};
static uint32_t number;
static uint64_t counter;
static int changes;

static void changed(cpg_handle_t handle, const struct cpg_name *group, const struct cpg_address *members, size_t member_count,
		    const struct cpg_address *left, size_t left_count, const struct cpg_address *joined, size_t joined_count)
{
	changes++;
}

static cpg_callbacks_t callbacks = {.cpg_confchg_fn = changed};

static void await_change(cpg_handle_t handle)
{
	for (changes = 0; !changes;) {
		CHECKED(cpg_dispatch(handle, CS_DISPATCH_ONE));
	}
}

static void list(cmap_handle_t handle, const char *prefix, int with_values)
{
	cmap_iter_handle_t iteration;
	char key[CMAP_KEYNAME_MAXLEN + 1], value[256];
	size_t size;
	cmap_value_types_t type;
	CHECKED(cmap_iter_init(handle, prefix, &iteration));
	while (cmap_iter_next(handle, iteration, key, &size, &type) == CS_OK) {
		if (with_values && size <= sizeof(value)) {
			CHECKED(cmap_get(handle, key, value, &size, &type));
		}
	}
	CHECKED(cmap_iter_finalize(handle, iteration));
}

/* Clearing any statistic discards corosyncd's snapshot, as the time between two scrapes would. */
static void read_counter(const char *key)
{
	CHECKED(cmap_set_uint8(statistics, "stats.clear.schedmiss", 1));
	CHECKED(cmap_get_uint64(statistics, key, &counter));
}

static void call(const char *name)
{
	int count = CPG_MEMBERS_MAX;
	uint64_t handle;
	if (!strcmp(name, "connect")) {
		CHECKED(cpg_initialize(&handle, &callbacks));
		cpg_finalize(handle);
	} else if (!strcmp(name, "get")) {
		CHECKED(cmap_get_uint32(map, "totem.version", &number));
	} else if (!strcmp(name, "set")) {
		CHECKED(cmap_set_uint32(map, "bench.changing", ++number));
	} else if (!strcmp(name, "list")) {
		list(map, "runtime.config.", 0);
	} else if (!strcmp(name, "items")) {
		list(map, "bench.key", 1);
	} else if (!strcmp(name, "counter")) {
		read_counter("stats.srp.orf_token_rx");
	} else if (!strcmp(name, "quorate")) {
		CHECKED(quorum_getquorate(quorum, &count));
	} else if (!strcmp(name, "votes")) {
		struct votequorum_info info;
		CHECKED(votequorum_getinfo(votes, 0, &info));
	} else if (!strcmp(name, "node-status")) {
		struct corosync_cfg_node_status_v1 status;
		CHECKED(corosync_cfg_node_status_get(cfg, 2, CFG_NODE_STATUS_V1, &status));
	} else if (!strcmp(name, "every-node-status")) {
		struct corosync_cfg_node_status_v1 status;
		for (int node = 1; corosync_cfg_node_status_get(cfg, node, CFG_NODE_STATUS_V1, &status) == CS_OK; node++) {
		}
	} else if (!strcmp(name, "addresses")) {
		corosync_cfg_node_address_t addresses[8];
		CHECKED(corosync_cfg_get_node_addrs(cfg, 1, 8, &count, addresses));
	} else if (!strcmp(name, "members")) {
		struct cpg_address members[CPG_MEMBERS_MAX];
		CHECKED(cpg_membership_get(groups, &first_group, members, &count));
	} else if (!strcmp(name, "one-group")) {
		CHECKED(cpg_iteration_initialize(groups, CPG_ITERATION_ONE_GROUP, &first_group, &handle));
		CHECKED(cpg_iteration_finalize(handle));
	} else if (!strcmp(name, "join")) {
		CHECKED(cpg_initialize(&handle, &callbacks));
		CHECKED(cpg_join(handle, &own_group));
		await_change(handle);
		cpg_finalize(handle);
	} else {
		printf("unknown call %s\n", name);
		exit(2);
	}
}

static void populate(int clients, int keys)
{
	for (int i = 0; i < keys; i++) {
		char key[32];
		snprintf(key, sizeof(key), "bench.key%d", i);
		CHECKED(cmap_set_uint32(map, key, i));
	}
	for (int i = 0; i < clients; i++) {
		struct cpg_name group;
		cpg_handle_t handle;
		group.length = snprintf(group.value, sizeof(group.value), "group%d", i);
		CHECKED(cpg_initialize(&handle, &callbacks));
		CHECKED(cpg_join(handle, &group));
		await_change(handle);
	}
	puts("ready");
	fflush(stdout);
	pause();
}

static double now(void)
{
	struct timespec time;
	clock_gettime(CLOCK_MONOTONIC, &time);
	return time.tv_sec + time.tv_nsec / 1e9;
}

int main(int argc, char **argv)
{
	alarm(600);
	if (argc < 3) {
		puts("usage: calls CALL SECONDS | calls populate CLIENTS KEYS");
		return 2;
	}
	CHECKED(cmap_initialize(&map));
	if (argc == 4) {
		populate(atoi(argv[2]), atoi(argv[3]));
	}
	CHECKED(cmap_initialize_map(&statistics, CMAP_MAP_STATS));
	CHECKED(cpg_initialize(&groups, &callbacks));
	CHECKED(corosync_cfg_initialize(&cfg, NULL));
	CHECKED(quorum_initialize(&quorum, NULL, &number));
	CHECKED(votequorum_initialize(&votes, NULL));
	/* The caller reads the daemon's CPU time at each line, so that these connections do not count. */
	puts("ready");
	fflush(stdout);
	getchar();
	long calls = 0;
	clock_t began = clock();
	for (double end = now() + atof(argv[2]); now() < end; calls++) {
		call(argv[1]);
	}
	printf("{\"calls\": %ld, \"cpu\": %f}\n", calls, (double)(clock() - began) / CLOCKS_PER_SEC);
	fflush(stdout);
	getchar();
	return 0;
}
