/* Makes the file operations of a server fail or hang, as a bad disk would. Loaded with LD_PRELOAD by disk_faults.rs.
 *
 * The file that DISK_FAULTS names holds one line: the operations (r, w, s for sync), the error number (0: they hang;
 * negative: a delay in milliseconds), and the path whose files are affected. Without that file every
 * operation runs as usual. */

#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

/* Returns whether the operation fails, with errno set. Waits as long as it hangs. */
static int fails(char operation, int descriptor) {
    const char *control = getenv("DISK_FAULTS");
    for (;;) {
        int file = control ? open(control, O_RDONLY | O_CLOEXEC) : -1;
        if (file < 0)
            return 0;
        char line[4200] = {0}, operations[8], path[4096], own[4096] = {0}, link[64];
        long length = syscall(SYS_read, file, line, sizeof line - 1);
        close(file);
        int error;
        if (length <= 0 || sscanf(line, "%7s %d %4095[^\n]", operations, &error, path) != 3)
            return 0;
        snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
        if (!strchr(operations, operation) || readlink(link, own, sizeof own - 1) < 0)
            return 0;
        if (strncmp(own, path, strlen(path)) != 0)
            return 0;
        if (error < 0) {
            usleep(-error * 1000);
            return 0;
        }
        if (error) {
            errno = error;
            return 1;
        }
        usleep(20000);
    }
}

ssize_t pread64(int descriptor, void *into, size_t length, off64_t at) {
    return fails('r', descriptor) ? -1 : syscall(SYS_pread64, descriptor, into, length, at);
}

ssize_t pwrite64(int descriptor, const void *from, size_t length, off64_t at) {
    return fails('w', descriptor) ? -1 : syscall(SYS_pwrite64, descriptor, from, length, at);
}

ssize_t pwritev(int descriptor, const struct iovec *parts, int count, off_t at) {
    return fails('w', descriptor) ? -1 : syscall(SYS_pwritev, descriptor, parts, (long)count, at, 0L);
}

int fallocate(int descriptor, int mode, off_t at, off_t length) {
    return fails('w', descriptor) ? -1 : (int)syscall(SYS_fallocate, descriptor, mode, at, length);
}

int fdatasync(int descriptor) {
    return fails('s', descriptor) ? -1 : (int)syscall(SYS_fdatasync, descriptor);
}

int fsync(int descriptor) {
    return fails('s', descriptor) ? -1 : (int)syscall(SYS_fsync, descriptor);
}
