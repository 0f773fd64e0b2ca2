#include "platform.h"
#include <openssl/crypto.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

_Static_assert(sizeof(pthread_t) <= sizeof(uint64_t), "a thread's identifier fits in 64 bits");

/// Keeps OpenSSL from freeing its global state in `exit`, when the threads created here may still
/// use it or be freeing their own. Only OpenSSL's first initialisation can choose this, so it
/// happens before `main`. It does not load OpenSSL's configuration.
__attribute__((constructor)) static void keep_openssl_at_exit(void) {
    OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL);
}

int grepvine_thread_create(uint64_t *thread, void *(*body)(void *), void *argument) {
    pthread_attr_t attributes;
    int code = pthread_attr_init(&attributes);
    if (code != 0) return -code;
#if !GREPVINE_LINUX
    // The usual size on Linux, where the code is tested. Darwin's default is 512 KiB.
    pthread_attr_setstacksize(&attributes, 8 << 20);
#endif
    pthread_t created;
    code = pthread_create(&created, &attributes, body, argument);
    pthread_attr_destroy(&attributes);
    if (code == 0) memcpy(thread, &created, sizeof created);
    return -code;
}

static pthread_t to_pthread(uint64_t thread) {
    pthread_t result;
    memcpy(&result, &thread, sizeof result);
    return result;
}

void grepvine_thread_join(uint64_t thread) { pthread_join(to_pthread(thread), NULL); }

void grepvine_thread_detach(uint64_t thread) { pthread_detach(to_pthread(thread)); }

void grepvine_name_thread(const char *name) {
#if GREPVINE_LINUX
    pthread_setname_np(pthread_self(), name);
#elif GREPVINE_DARWIN
    pthread_setname_np(name);
#else
    (void)name;
#endif
}

struct grepvine_mutex {
    pthread_mutex_t mutex;
};

grepvine_mutex *grepvine_mutex_create(void) {
    grepvine_mutex *mutex = malloc(sizeof *mutex);
    if (mutex && pthread_mutex_init(&mutex->mutex, NULL) == 0) return mutex;
    free(mutex);
    return NULL;
}

void grepvine_mutex_destroy(grepvine_mutex *mutex) {
    pthread_mutex_destroy(&mutex->mutex);
    free(mutex);
}

int grepvine_mutex_lock(grepvine_mutex *mutex) { return pthread_mutex_lock(&mutex->mutex); }

int grepvine_mutex_try_lock(grepvine_mutex *mutex) { return pthread_mutex_trylock(&mutex->mutex); }

int grepvine_mutex_unlock(grepvine_mutex *mutex) { return pthread_mutex_unlock(&mutex->mutex); }
