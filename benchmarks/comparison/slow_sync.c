/* Makes each sync take 2 ms longer, in a process that has this library in LD_PRELOAD. */
#include <sys/syscall.h>
#include <unistd.h>

static const useconds_t DELAY = 2000;

int fsync(int descriptor) {
    usleep(DELAY);
    return (int)syscall(SYS_fsync, descriptor);
}

int fdatasync(int descriptor) {
    usleep(DELAY);
    return (int)syscall(SYS_fdatasync, descriptor);
}
