/* Preloaded into tallyd to simulate a faulty disk. A fault lasts while its file exists in the directory
   TALLY_STALL_DIR. The node syncs only its data, and only SQLite reads with pread. */
#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

/* Longer than the delay from which a disk counts as stalled. */
#define SLOW_SYNC_US 350000
#define POLL_US 10000

static int is_set(const char *fault) {
    char path[4096];
    const char *dir = getenv("TALLY_STALL_DIR");
    if (!dir) return 0;
    snprintf(path, sizeof path, "%s/%s", dir, fault);
    return access(path, F_OK) == 0;
}

int fsync(int fd) {
    if (is_set("SlowWrites")) usleep(SLOW_SYNC_US);
    while (is_set("HungWrites")) usleep(POLL_US);
    return syscall(SYS_fsync, fd);
}

int fdatasync(int fd) { return fsync(fd); }

ssize_t pread64(int fd, void *buffer, size_t size, off64_t offset) {
    while (is_set("HungReads")) usleep(POLL_US);
    return syscall(SYS_pread64, fd, buffer, size, offset);
}

ssize_t pread(int fd, void *buffer, size_t size, off_t offset) { return pread64(fd, buffer, size, offset); }
