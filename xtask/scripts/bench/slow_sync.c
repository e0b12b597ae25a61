/* Preloaded into tallyd. Delays each sync of the store's writer by the microseconds in the file SLOW_SYNC_FILE, which
   is mapped before the node confines itself, and may change at any time. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <pthread.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

static const volatile uint32_t *delay_us;

__attribute__((constructor)) static void map_delay(void) {
    const char *path = getenv("SLOW_SYNC_FILE");
    int file = path ? open(path, O_RDONLY) : -1;
    if (file < 0) return;
    void *mapped = mmap(NULL, sizeof *delay_us, PROT_READ, MAP_SHARED, file, 0);
    if (mapped != MAP_FAILED) delay_us = mapped;
    close(file);
}

int fsync(int file) {
    char name[16] = "";
    pthread_getname_np(pthread_self(), name, sizeof name);
    if (delay_us && strcmp(name, "tally-store") == 0) usleep(*delay_us);
    return syscall(SYS_fsync, file);
}

int fdatasync(int file) { return fsync(file); }
