/* Preloaded into a broker. Delays each sync by one millisecond for each byte of the file that SLOW_SYNC_FILE names. */
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static int delayed(long call, int descriptor) {
    struct stat control;
    if (stat(getenv("SLOW_SYNC_FILE"), &control) == 0) usleep(control.st_size * 1000);
    return syscall(call, descriptor);
}

int fsync(int descriptor) { return delayed(SYS_fsync, descriptor); }

int fdatasync(int descriptor) { return delayed(SYS_fdatasync, descriptor); }
