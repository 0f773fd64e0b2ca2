#include "CCurl.h"

// The type checks are macros, which would replace the names of the functions below.
#define CURL_DISABLE_TYPECHECK
// The replacement of CURLOPT_PROTOCOLS needs libcurl 7.85.
#define CURL_DISABLE_DEPRECATION
#include <curl/curl.h>
#include <dlfcn.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define FUNCTIONS(X)                                                                     \
    X(global_init) X(easy_init) X(easy_setopt) X(easy_getinfo) X(easy_strerror)          \
    X(easy_cleanup) X(slist_append) X(slist_free_all) X(multi_init) X(multi_add_handle)  \
    X(multi_perform) X(multi_poll) X(multi_wakeup) X(multi_info_read)                    \
    X(multi_remove_handle) X(multi_cleanup)

#define DECLARE(name) __typeof__(curl_##name) *name;
static struct { FUNCTIONS(DECLARE) } curl;
static char load_error[256];

static void load(void) {
    void *library = dlopen("libcurl.so.4", RTLD_NOW | RTLD_LOCAL);
    if (!library) {
        snprintf(load_error, sizeof load_error, "%s", dlerror());
        return;
    }
#define RESOLVE(name)                                                                    \
    if (!(curl.name = (__typeof__(curl.name))dlsym(library, "curl_" #name))) {           \
        strcpy(load_error, "libcurl.so.4 lacks curl_" #name);                            \
        return;                                                                          \
    }
    FUNCTIONS(RESOLVE)
    CURLcode code = curl.global_init(CURL_GLOBAL_DEFAULT);
    if (code != CURLE_OK) snprintf(load_error, sizeof load_error, "%s", curl.easy_strerror(code));
}

const char *grepvine_curl_load(void) {
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, load);
    return load_error[0] ? load_error : NULL;
}

struct grepvine_curl {
    CURL *request;
    // Only the multi interface can be woken by another thread. It also keeps the connection.
    CURLM *multi;
    struct curl_slist *headers;
    atomic_bool is_cancelled;
    char error[CURL_ERROR_SIZE];
    size_t body_size;
    uint8_t body[64 << 10];
};

/// Keeps as much of the body as fits. A short count makes libcurl end the transfer.
static size_t receive(char *bytes, size_t size, size_t count, void *context) {
    grepvine_curl *client = context;
    size_t room = sizeof client->body - client->body_size;
    size_t kept = size * count < room ? size * count : room;
    memcpy(client->body + client->body_size, bytes, kept);
    client->body_size += kept;
    return kept;
}

#define SET(option, value) (curl.easy_setopt(client->request, CURLOPT_##option, value) == CURLE_OK)

grepvine_curl *grepvine_curl_create(
    const char *url, const char *ca_file, long timeout_ms, bool uses_proxy) {
    grepvine_curl *client = calloc(1, sizeof *client);
    if (!client) return NULL;
    client->request = curl.easy_init();
    client->multi = curl.multi_init();
    bool is_ready = client->request && client->multi && SET(URL, url) &&
                    SET(PROTOCOLS, (long)(CURLPROTO_HTTP | CURLPROTO_HTTPS)) &&
                    SET(NOSIGNAL, 1L) && SET(TIMEOUT_MS, timeout_ms) &&
                    SET(ERRORBUFFER, client->error) && SET(WRITEFUNCTION, receive) &&
                    SET(WRITEDATA, client) && (uses_proxy || SET(PROXY, "")) &&
                    (!ca_file || (SET(CAINFO, ca_file) && SET(CAPATH, (char *)NULL))) &&
                    // An empty value removes the header, which would cost a round trip.
                    grepvine_curl_add_header(client, "Expect:");
    if (is_ready) return client;
    grepvine_curl_destroy(client);
    return NULL;
}

void grepvine_curl_destroy(grepvine_curl *client) {
    curl.easy_cleanup(client->request);
    if (client->multi) curl.multi_cleanup(client->multi);
    curl.slist_free_all(client->headers);
    free(client);
}

bool grepvine_curl_add_header(grepvine_curl *client, const char *line) {
    struct curl_slist *headers = curl.slist_append(client->headers, line);
    if (!headers) return false;
    client->headers = headers;
    return SET(HTTPHEADER, headers);
}

/// Runs the request that was added to the multi handle until it ends or is cancelled.
static CURLcode run(grepvine_curl *client) {
    while (!atomic_load(&client->is_cancelled)) {
        int count = 0;
        if (curl.multi_perform(client->multi, &count) != CURLM_OK) return CURLE_FAILED_INIT;
        CURLMsg *message = curl.multi_info_read(client->multi, &count);
        if (message && message->msg == CURLMSG_DONE) return message->data.result;
        if (curl.multi_poll(client->multi, NULL, 0, 1000, NULL) != CURLM_OK) {
            return CURLE_FAILED_INIT;
        }
    }
    strcpy(client->error, "the request was cancelled");
    return CURLE_ABORTED_BY_CALLBACK;
}

grepvine_curl_response grepvine_curl_post(grepvine_curl *client, const void *body, size_t size) {
    grepvine_curl_response response = {.body = client->body, .error = client->error};
    client->error[0] = 0;
    client->body_size = 0;
    CURLcode code = CURLE_FAILED_INIT;
    // Without a body, libcurl would read standard input.
    if (SET(POSTFIELDSIZE_LARGE, (curl_off_t)size) && SET(POSTFIELDS, body ? body : "") &&
        curl.multi_add_handle(client->multi, client->request) == CURLM_OK) {
        code = run(client);
        curl.multi_remove_handle(client->multi, client->request);
    }
    // A write error is a body that was too long.
    if (code == CURLE_OK || code == CURLE_WRITE_ERROR) {
        curl_off_t seconds = 0;
        curl.easy_getinfo(client->request, CURLINFO_RESPONSE_CODE, &response.status);
        curl.easy_getinfo(client->request, CURLINFO_RETRY_AFTER, &seconds);
        response.retry_after = seconds;
        response.body_size = client->body_size;
    }
    if (!client->error[0]) response.error = curl.easy_strerror(code);
    return response;
}

void grepvine_curl_cancel(grepvine_curl *client) {
    atomic_store(&client->is_cancelled, true);
    curl.multi_wakeup(client->multi);
}
