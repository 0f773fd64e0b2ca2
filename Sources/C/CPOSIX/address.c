#include "platform.h"
#include <arpa/inet.h>
#include <netdb.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/socket.h>

static const uint8_t mapped_prefix[12] = {0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff};

uint32_t grepvine_to_sockaddr(
    const struct grepvine_address *address, int socket_family, struct sockaddr_storage *storage) {
    memset(storage, 0, sizeof *storage);
    if (address->family == 4 && socket_family == 4) {
        struct sockaddr_in *ipv4 = (struct sockaddr_in *)storage;
#if GREPVINE_DARWIN
        ipv4->sin_len = sizeof *ipv4;
#endif
        ipv4->sin_family = AF_INET;
        ipv4->sin_port = htons(address->port);
        memcpy(&ipv4->sin_addr, &address->high, 4);
        return sizeof *ipv4;
    }
    struct sockaddr_in6 *ipv6 = (struct sockaddr_in6 *)storage;
#if GREPVINE_DARWIN
    ipv6->sin6_len = sizeof *ipv6;
#endif
    ipv6->sin6_family = AF_INET6;
    ipv6->sin6_port = htons(address->port);
    if (address->family == 4) {
        memcpy(&ipv6->sin6_addr, mapped_prefix, 12);
        memcpy((uint8_t *)&ipv6->sin6_addr + 12, &address->high, 4);
    } else {
        memcpy(&ipv6->sin6_addr, &address->high, 8);
        memcpy((uint8_t *)&ipv6->sin6_addr + 8, &address->low, 8);
        ipv6->sin6_scope_id = address->scope;
    }
    return sizeof *ipv6;
}

void grepvine_from_sockaddr(
    const struct sockaddr_storage *storage, struct grepvine_address *address) {
    memset(address, 0, sizeof *address);
    if (storage->ss_family == AF_INET) {
        const struct sockaddr_in *ipv4 = (const struct sockaddr_in *)storage;
        address->family = 4;
        address->port = ntohs(ipv4->sin_port);
        memcpy(&address->high, &ipv4->sin_addr, 4);
        return;
    }
    const struct sockaddr_in6 *ipv6 = (const struct sockaddr_in6 *)storage;
    const uint8_t *bytes = (const uint8_t *)&ipv6->sin6_addr;
    address->port = ntohs(ipv6->sin6_port);
    if (memcmp(bytes, mapped_prefix, 12) == 0) {
        address->family = 4;
        memcpy(&address->high, bytes + 12, 4);
        return;
    }
    address->family = 6;
    address->scope = ipv6->sin6_scope_id;
    memcpy(&address->high, bytes, 8);
    memcpy(&address->low, bytes + 8, 8);
}

/// Calls getaddrinfo. Returns the number of addresses stored, or its error code made negative.
static int lookup_host(
    const char *host, uint16_t port, int flags, struct grepvine_address *addresses, int capacity) {
    struct addrinfo hints = {.ai_flags = flags, .ai_socktype = SOCK_STREAM};
    struct addrinfo *list = NULL;
    int code = getaddrinfo(host, NULL, &hints, &list);
    if (code != 0) return code < 0 ? code : -code;
    int found = 0;
    for (struct addrinfo *item = list; item && found < capacity; item = item->ai_next) {
        if (item->ai_family != AF_INET && item->ai_family != AF_INET6) continue;
        struct sockaddr_storage storage = {0};
        memcpy(&storage, item->ai_addr, item->ai_addrlen);
        grepvine_from_sockaddr(&storage, &addresses[found]);
        addresses[found++].port = port;
    }
    freeaddrinfo(list);
    return found;
}

int grepvine_address_parse(const char *text, uint16_t port, struct grepvine_address *address) {
    return lookup_host(text, port, AI_NUMERICHOST, address, 1) == 1 ? 0 : -1;
}

int grepvine_address_format(const struct grepvine_address *address, char *text, size_t size) {
    struct sockaddr_storage storage;
    socklen_t length = grepvine_to_sockaddr(address, address->family, &storage);
    return getnameinfo(
        (struct sockaddr *)&storage, length, text, (socklen_t)size, NULL, 0, NI_NUMERICHOST);
}

int grepvine_resolve(
    const char *host, uint16_t port, struct grepvine_address *addresses, int capacity) {
    int found = lookup_host(host, port, AI_ADDRCONFIG, addresses, capacity);
    // AI_ADDRCONFIG fails on a host that has only a loopback interface, so retry without it.
    return found >= 0 ? found : lookup_host(host, port, 0, addresses, capacity);
}

// The error codes of getaddrinfo are negative in some C libraries and positive in others.
const char *grepvine_resolve_error(int code) { return gai_strerror(EAI_NONAME < 0 ? code : -code); }
