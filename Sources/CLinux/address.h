// Conversions between `grepvine_address` and the kernel's `sockaddr`.
#pragma once
#include "CLinux.h"
#include <sys/socket.h>

/// Converts `address` for a socket of `socket_family` (4 or 6) and returns the length of `storage`.
socklen_t grepvine_to_sockaddr(
    const struct grepvine_address *address, int socket_family, struct sockaddr_storage *storage);
/// Converts a kernel address. An IPv4-mapped IPv6 address becomes an IPv4 address.
void grepvine_from_sockaddr(
    const struct sockaddr_storage *storage, struct grepvine_address *address);
