// Preloaded into a process, this pauses it before each write, sync, rename and deletion.
//
// It prints `PAUSED` with the inode that is about to be synced, or 0, and waits for a byte of input.

#define _GNU_SOURCE
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

// Held during the call too, so that no thread writes while another is paused.
static pthread_mutex_t turn = PTHREAD_MUTEX_INITIALIZER;

static void pause_before(unsigned long synced) {
    char line[64];
    int length = snprintf(line, sizeof line, "\nPAUSED %lu\n", synced);
    pthread_mutex_lock(&turn);
    if (syscall(SYS_write, 1, line, length) != length || read(0, line, 1) != 1) {
        abort();
    }
}

static long resume(long result) {
    pthread_mutex_unlock(&turn);
    return result;
}

// 0 for anything but a file or directory.
static unsigned long inode(int fd) {
    struct stat found;
    return fstat(fd, &found) == 0 && (S_ISREG(found.st_mode) || S_ISDIR(found.st_mode)) ? found.st_ino : 0;
}

// The test keeps track of what is durable, so the real disk need not.
int fsync(int fd) {
    pause_before(inode(fd));
    return resume(0);
}

int fdatasync(int fd) {
    return fsync(fd);
}

ssize_t write(int fd, const void *bytes, size_t length) {
    if (!inode(fd)) {
        return syscall(SYS_write, fd, bytes, length);
    }
    pause_before(0);
    return resume(syscall(SYS_write, fd, bytes, length));
}

ssize_t pwrite64(int fd, const void *bytes, size_t length, off64_t offset) {
    pause_before(0);
    return resume(syscall(SYS_pwrite64, fd, bytes, length, offset));
}

int rename(const char *from, const char *to) {
    pause_before(0);
    return resume(renameat(AT_FDCWD, from, AT_FDCWD, to));
}

int unlinkat(int directory, const char *path, int flags) {
    pause_before(0);
    return resume(syscall(SYS_unlinkat, directory, path, flags));
}

int unlink(const char *path) {
    return unlinkat(AT_FDCWD, path, 0);
}
