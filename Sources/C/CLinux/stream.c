#include "CLinux.h"
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

void grepvine_cork(int descriptor) {
    int enabled = 1;
    setsockopt(descriptor, IPPROTO_TCP, TCP_CORK, &enabled, sizeof enabled);
}
