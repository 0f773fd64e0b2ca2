// Wrappers for OpenSSL calls that are macros or are awkward to call from Swift.
#pragma once
#include <openssl/evp.h>
#include <openssl/rand.h>

/// Writes the SHA-256 of `count` bytes to `digest` (32 bytes). Returns 1 on success.
static inline int grepvine_sha256(const void *bytes, size_t count, unsigned char *digest) {
    return EVP_Digest(bytes, count, digest, 0, EVP_sha256(), 0);
}

/// Creates a reusable AES-256-GCM context with its key schedule. Returns null on failure.
static inline EVP_CIPHER_CTX *grepvine_gcm_create(const unsigned char *key, int encrypts) {
    EVP_CIPHER_CTX *context = EVP_CIPHER_CTX_new();
    if (context && EVP_CipherInit_ex(context, EVP_aes_256_gcm(), 0, key, 0, encrypts) == 1) {
        return context;
    }
    EVP_CIPHER_CTX_free(context);
    return 0;
}

/// Encrypts `count` bytes in place and writes a 16-byte authentication tag. Returns 1 on success.
static inline int grepvine_gcm_encrypt(
    EVP_CIPHER_CTX *context, const unsigned char *nonce, const unsigned char *aad, int aad_count,
    unsigned char *body, int count, unsigned char *tag) {
    int length = 0;
    return EVP_CipherInit_ex(context, 0, 0, 0, nonce, 1) == 1
        && EVP_CipherUpdate(context, 0, &length, aad, aad_count) == 1
        && EVP_CipherUpdate(context, body, &length, body, count) == 1
        && EVP_CipherFinal_ex(context, body + length, &length) == 1
        && EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_GCM_GET_TAG, 16, tag) == 1;
}

/// Decrypts `count` bytes in place. Returns 1 only if `tag` authenticates both the ciphertext and
/// the associated data in `clear`.
static inline int grepvine_gcm_decrypt(
    EVP_CIPHER_CTX *context, const unsigned char *nonce, const unsigned char *aad, int aad_count,
    unsigned char *body, int count, const unsigned char *tag) {
    int length = 0;
    return EVP_CipherInit_ex(context, 0, 0, 0, nonce, 0) == 1
        && EVP_CipherUpdate(context, 0, &length, aad, aad_count) == 1
        && EVP_CipherUpdate(context, body, &length, body, count) == 1
        && EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_GCM_SET_TAG, 16, (void *)tag) == 1
        && EVP_CipherFinal_ex(context, body + length, &length) == 1;
}
