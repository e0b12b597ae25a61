/* Preloaded into tallyd to record its random numbers in the file TALLY_DRAWS. A record is the thread's ID, the length
   and the bytes. They are written from the caller's buffer, so that no copy of them stays in the process. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

ssize_t getrandom(void *buffer, size_t size, unsigned flags) {
    const char *path = getenv("TALLY_DRAWS");
    ssize_t drawn = syscall(SYS_getrandom, buffer, size, flags);
    if (!path || drawn <= 0) return drawn;
    uint32_t header[2] = {syscall(SYS_gettid), drawn};
    struct iovec record[2] = {{header, sizeof header}, {buffer, drawn}};
    int file = open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0600);
    if (writev(file, record, 2) < 0) abort();
    close(file);
    return drawn;
}
