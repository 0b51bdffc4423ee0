/* Leaves a group and joins it again on the same connection, as pmxcfs does before 9.1.10. Prints the status of three joins:
 * right after the leave, when the leave has been delivered, and when it has been read. */
#include <corosync/cpg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define PERSIST(call) ({ cs_error_t status; while ((status = (call)) == CS_ERR_TRY_AGAIN) usleep(10000); status; })

static cpg_handle_t handle;
static struct cpg_name group = {6, "rejoin"};
static size_t members;

static void changed(cpg_handle_t handle, const struct cpg_name *name, const struct cpg_address *member, size_t member_count,
                    const struct cpg_address *left, size_t left_count, const struct cpg_address *joined, size_t joined_count)
{
    members = member_count;
}

static void require(cs_error_t status)
{
    if (status != CS_OK) {
        fprintf(stderr, "unexpected status %d\n", status);
        exit(1);
    }
}

static void read_until(size_t count)
{
    while (members != count)
        require(cpg_dispatch(handle, CS_DISPATCH_ONE));
}

/* Waits for the delivery of the leave without reading an event. */
static void wait_until_empty(void)
{
    static struct cpg_address list[CPG_MEMBERS_MAX];
    int count;

    do {
        count = CPG_MEMBERS_MAX;
        require(cpg_membership_get(handle, &group, list, &count));
    } while (count);
}

int main(void)
{
    cpg_callbacks_t callbacks = {.cpg_confchg_fn = changed};

    alarm(60);
    require(PERSIST(cpg_initialize(&handle, &callbacks)));
    require(PERSIST(cpg_join(handle, &group)));
    read_until(1);
    require(PERSIST(cpg_leave(handle, &group)));
    printf("%d\n", PERSIST(cpg_join(handle, &group)));
    wait_until_empty();
    printf("%d\n", PERSIST(cpg_join(handle, &group)));
    read_until(0);
    printf("%d\n", PERSIST(cpg_join(handle, &group)));
    return 0;
}
