// An HTTP client that posts to one URL with libcurl, which is loaded at run time.
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/// Loads and initialises libcurl, once for the process. Returns NULL, or the reason for a failure.
const char *_Nullable grepvine_curl_load(void);

typedef struct grepvine_curl grepvine_curl;

/// Creates a client after a successful `grepvine_curl_load`. It speaks only HTTP and HTTPS, follows
/// no redirects and uses no signals. Returns NULL if libcurl refuses an option.
///
/// `ca_file` replaces the system's certificate authorities. The proxy variables of the environment
/// apply if `uses_proxy` is set.
grepvine_curl *_Nullable grepvine_curl_create(
    const char *_Nonnull url, const char *_Nullable ca_file, long timeout_ms, bool uses_proxy);

void grepvine_curl_destroy(grepvine_curl *_Nonnull client);

/// Adds a header, as `Name: value`, to all requests. Returns false if memory is exhausted.
bool grepvine_curl_add_header(grepvine_curl *_Nonnull client, const char *_Nonnull line);

/// The result of a request. Its pointers are valid until the next request.
typedef struct {
    /// The final HTTP status, or 0 if none was received.
    long status;
    /// The seconds that `Retry-After` asks for, or 0.
    int64_t retry_after;
    /// The first 64 KiB of the body. The rest is not read.
    const uint8_t *_Nonnull body;
    size_t body_size;
    /// The reason why `status` is 0.
    const char *_Nonnull error;
} grepvine_curl_response;

/// Posts `body`, and blocks until the response, the timeout or the cancellation.
grepvine_curl_response grepvine_curl_post(
    grepvine_curl *_Nonnull client, const void *_Nullable body, size_t size);

/// Makes the current request and all later ones fail. Any thread may call this function.
void grepvine_curl_cancel(grepvine_curl *_Nonnull client);
