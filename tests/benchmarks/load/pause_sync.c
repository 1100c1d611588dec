/* Preloaded into a broker. Replaces each sync with a pause of PAUSE_US microseconds, so nothing is made durable.
 * Real syncs of several nodes would wait for each other on the one disk, which nodes with their own volumes do not.
 */
#include <errno.h>
#include <time.h>

static int pause_instead(void) {
    struct timespec remaining = {PAUSE_US / 1000000, PAUSE_US % 1000000 * 1000};
    while (clock_nanosleep(CLOCK_MONOTONIC, 0, &remaining, &remaining) == EINTR) {}
    return 0;
}

int fsync(int descriptor) { return pause_instead(); }

int fdatasync(int descriptor) { return pause_instead(); }
