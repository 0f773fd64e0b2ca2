// Selects the system interfaces that the shim may use beyond POSIX.1-2008. Every source file
// includes this header first. Code outside `#if GREPVINE_LINUX` and `#if GREPVINE_DARWIN` is POSIX.
//
// Defining GREPVINE_POSIX_ONLY turns both off, which is how `make portable-test` runs the portable
// code on Linux.
#pragma once

#if defined(__linux__) && !defined(GREPVINE_POSIX_ONLY)
#define GREPVINE_LINUX 1
#else
#define GREPVINE_LINUX 0
#endif

#if defined(__APPLE__) && !defined(GREPVINE_POSIX_ONLY)
#define GREPVINE_DARWIN 1
#else
#define GREPVINE_DARWIN 0
#endif

#if GREPVINE_LINUX
#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#endif

#include "CPOSIX.h"
#include <fcntl.h>
#include <unistd.h>

/// Closes `fd` and returns the negated errno value of the call that failed before.
static inline int close_with_errno(int fd) {
    int code = errno;
    close(fd);
    return -code;
}

/// Makes a new descriptor non-blocking and close-on-exec. Returns it, or closes it and returns
/// -errno.
static inline int configure_descriptor(int fd) {
    int flags = fcntl(fd, F_GETFL);
    if (flags < 0 || fcntl(fd, F_SETFL, flags | O_NONBLOCK) < 0) return close_with_errno(fd);
    return fcntl(fd, F_SETFD, FD_CLOEXEC) < 0 ? close_with_errno(fd) : fd;
}
