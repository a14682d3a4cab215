/* Preloaded into both systems to model a disk whose syncs take DELAY_MS longer. */
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static int slow_sync(long call, int descriptor) {
    struct timespec delay = {DELAY_MS / 1000, DELAY_MS % 1000 * 1000000L};
    nanosleep(&delay, NULL);
    return (int)syscall(call, descriptor);
}

int fsync(int descriptor) { return slow_sync(SYS_fsync, descriptor); }

int fdatasync(int descriptor) { return slow_sync(SYS_fdatasync, descriptor); }
