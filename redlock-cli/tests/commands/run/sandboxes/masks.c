// A preloaded library that shows zeros for the signal masks in some `stat` files of /proc.
// HIDDEN_MASKS has the pattern of their paths. The file `masked` proves that one was read.
#define _GNU_SOURCE
#include <fcntl.h>
#include <fnmatch.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

// The positions in proc(5), counted from 1.
enum { NAME_FIELD = 2, FIRST_MASK_FIELD = 31, LAST_MASK_FIELD = 34 };

static void clear_masks(char *line) {
    int field = NAME_FIELD;
    for (char *at = strrchr(line, ')'); *at; at++) {
        if (*at == ' ') {
            field++;
        } else if (field >= FIRST_MASK_FIELD && field <= LAST_MASK_FIELD) {
            *at = '0';
        }
    }
}

int open64(const char *path, int flags, ...) {
    va_list rest;
    va_start(rest, flags);
    int mode = flags & O_CREAT ? va_arg(rest, int) : 0;
    va_end(rest);

    int file = openat(AT_FDCWD, path, flags, mode);
    if (file < 0 || fnmatch(getenv("HIDDEN_MASKS"), path, 0) != 0) {
        return file;
    }

    char line[2048] = "";
    ssize_t length = read(file, line, sizeof line - 1);
    if (length <= 0) {
        return file;
    }
    close(file);
    close(creat("masked", 0600));

    clear_masks(line);
    int copy = memfd_create("stat", MFD_CLOEXEC);
    return pwrite(copy, line, length, 0) == length ? copy : -1;
}
