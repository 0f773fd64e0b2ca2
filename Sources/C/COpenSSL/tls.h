// Wrappers for the TLS calls of OpenSSL that are macros.
#pragma once
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

/// Narrows a context, which has the system's policy, to the versions and ciphers that both the
/// system and Grepvine allow, in Grepvine's order. Returns 1 unless none is left.
static inline int grepvine_tls_tighten(SSL_CTX *context) {
    if (SSL_CTX_get_security_level(context) < 2) SSL_CTX_set_security_level(context, 2);
    STACK_OF(SSL_CIPHER) *allowed = sk_SSL_CIPHER_dup(SSL_CTX_get_ciphers(context));
    int result = allowed
        && SSL_CTX_set_cipher_list(context, "ECDHE+AES128+AESGCM:ECDHE+AESGCM:ECDHE+CHACHA20") == 1
        && SSL_CTX_set_ciphersuites(
               context,
               "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256")
            == 1;
    // The names of the common ciphers, for TLS 1.2 and 1.3.
    char ciphers[512] = "", suites[512] = "";
    STACK_OF(SSL_CIPHER) *wanted = SSL_CTX_get_ciphers(context);
    for (int index = 0; result && index < sk_SSL_CIPHER_num(wanted); index++) {
        const SSL_CIPHER *cipher = sk_SSL_CIPHER_value(wanted, index);
        for (int other = 0; other < sk_SSL_CIPHER_num(allowed); other++) {
            if (sk_SSL_CIPHER_value(allowed, other) != cipher) continue;
            char *names = SSL_CIPHER_get_kx_nid(cipher) == NID_kx_any ? suites : ciphers;
            if (names[0]) OPENSSL_strlcat(names, ":", sizeof ciphers);
            OPENSSL_strlcat(names, SSL_CIPHER_get_name(cipher), sizeof ciphers);
            break;
        }
    }
    sk_SSL_CIPHER_free(allowed);
    // A version without a cipher must not be negotiated. A bound of 0 is none.
    long lowest = ciphers[0] ? TLS1_2_VERSION : TLS1_3_VERSION;
    long highest = SSL_CTX_get_max_proto_version(context);
    if (!suites[0] && (highest == 0 || highest > TLS1_2_VERSION)) highest = TLS1_2_VERSION;
    if (SSL_CTX_get_min_proto_version(context) > lowest) {
        lowest = SSL_CTX_get_min_proto_version(context);
    }
    if (highest != 0 && highest < lowest) {
        ERR_new();
        ERR_set_error(ERR_LIB_SSL, SSL_R_NO_CIPHERS_AVAILABLE, 0);
        return 0;
    }
    return result && SSL_CTX_set_min_proto_version(context, lowest) == 1
        && SSL_CTX_set_max_proto_version(context, highest) == 1
        && SSL_CTX_set_ciphersuites(context, suites) == 1
        && (!ciphers[0] || SSL_CTX_set_cipher_list(context, ciphers) == 1);
}

/// Creates a context for both ends of a connection, without certificates. Returns null on failure.
static inline SSL_CTX *grepvine_tls_context_create(void) {
    SSL_CTX *context = SSL_CTX_new(TLS_method());
    if (!context) return 0;
    // Sessions are never resumed, so every connection is verified against the current CA.
    SSL_CTX_set_options(
        context,
        SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION | SSL_OP_NO_TICKET
            | SSL_OP_CIPHER_SERVER_PREFERENCE);
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_num_tickets(context, 0);
    SSL_CTX_set_read_ahead(context, 1);
    SSL_CTX_set_mode(context, SSL_MODE_NO_AUTO_CHAIN | SSL_MODE_RELEASE_BUFFERS);
    SSL_CTX_set_verify(context, SSL_VERIFY_PEER, 0);
    X509_VERIFY_PARAM *parameters = SSL_CTX_get0_param(context);
    // The common name is a user's name, so it must never pass for a host name.
    X509_VERIFY_PARAM_set_hostflags(
        parameters, X509_CHECK_FLAG_NEVER_CHECK_SUBJECT | X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS);
    X509_VERIFY_PARAM_set_flags(parameters, X509_V_FLAG_PARTIAL_CHAIN);
    if (grepvine_tls_tighten(context)) return context;
    SSL_CTX_free(context);
    return 0;
}

/// Trusts the certificates in PEM text, and names them in the request for a client's certificate,
/// so that a client offers no unrelated one. Returns 1 if the text has any.
static inline int grepvine_tls_trust(SSL_CTX *context, BIO *text) {
    STACK_OF(X509_INFO) *items = PEM_X509_INFO_read_bio(text, 0, 0, (void *)"");
    int count = 0;
    long name_bytes = 0;
    for (int index = 0; index < sk_X509_INFO_num(items); index++) {
        X509 *certificate = sk_X509_INFO_value(items, index)->x509;
        if (!certificate) continue;
        if (X509_STORE_add_cert(SSL_CTX_get_cert_store(context), certificate) != 1
            || SSL_CTX_add_client_CA(context, certificate) != 1) {
            count = 0;
            break;
        }
        name_bytes += 2 + i2d_X509_NAME(X509_get_subject_name(certificate), 0);
        count++;
    }
    // A list that is too long for the client or for its field would fail every handshake.
    if (name_bytes > 16 << 10) SSL_CTX_set_client_CA_list(context, 0);
    sk_X509_INFO_pop_free(items, X509_INFO_free);
    return count > 0;
}

/// Presents the first certificate in PEM text, with the others as its chain. Returns 1 on success.
static inline int grepvine_tls_use_chain(SSL_CTX *context, BIO *text) {
    X509 *certificate = PEM_read_bio_X509_AUX(text, 0, 0, (void *)"");
    int result = certificate && SSL_CTX_use_certificate(context, certificate) == 1;
    X509_free(certificate);
    while (result && (certificate = PEM_read_bio_X509(text, 0, 0, (void *)""))) {
        result = SSL_CTX_add1_chain_cert(context, certificate) == 1;
        X509_free(certificate);
    }
    // OpenSSL reports the end of the text as an error.
    if (!result || ERR_GET_REASON(ERR_peek_last_error()) != PEM_R_NO_START_LINE) return 0;
    ERR_clear_error();
    return 1;
}

/// Uses the key in PEM text, which must belong to the certificate. Returns 1 on success.
static inline int grepvine_tls_use_key(SSL_CTX *context, BIO *text) {
    // Without a password, OpenSSL would ask on the terminal for that of an encrypted key.
    EVP_PKEY *key = PEM_read_bio_PrivateKey(text, 0, 0, (void *)"");
    int result = key && SSL_CTX_use_PrivateKey(context, key) == 1
        && SSL_CTX_check_private_key(context) == 1;
    EVP_PKEY_free(key);
    return result;
}

/// Makes the handshake verify that the server's certificate is for `host`, a DNS name or an IP
/// address. Returns 1 on success.
static inline int grepvine_tls_expect_host(SSL *ssl, const char *host) {
    if (X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(ssl), host) == 1) return 1;
    return host[0] && host[0] != '.' && SSL_set1_host(ssl, host) == 1
        && SSL_set_tlsext_host_name(ssl, host) == 1;
}

/// Lowers `*earliest` to the time at which `certificate` expires, in seconds since 1970.
static inline void grepvine_tls_note_expiry(const X509 *certificate, int64_t *earliest) {
    ASN1_TIME *epoch = ASN1_TIME_set(0, 0);
    int days = 0, seconds = 0;
    if (epoch && ASN1_TIME_diff(&days, &seconds, epoch, X509_get0_notAfter(certificate)) == 1) {
        int64_t expiry = (int64_t)days * 86400 + seconds;
        if (expiry < *earliest) *earliest = expiry;
    }
    ASN1_TIME_free(epoch);
}

/// Verifies the context's own certificate as the other end would for `purpose`, and writes the
/// earliest expiry in its chain. Returns X509_V_OK or a verification error.
static inline int grepvine_tls_verify_own(SSL_CTX *context, int purpose, int64_t *expiry) {
    STACK_OF(X509) *intermediates = 0;
    SSL_CTX_get0_chain_certs(context, &intermediates);
    X509_STORE_CTX *check = X509_STORE_CTX_new();
    X509 *own = SSL_CTX_get0_certificate(context);
    int result = X509_V_ERR_UNSPECIFIED;
    if (check && own
        && X509_STORE_CTX_init(check, SSL_CTX_get_cert_store(context), own, intermediates) == 1) {
        X509_STORE_CTX_set_flags(check, X509_V_FLAG_PARTIAL_CHAIN);
        X509_STORE_CTX_set_purpose(check, purpose);
        if (X509_verify_cert(check) == 1) {
            result = X509_V_OK;
            STACK_OF(X509) *chain = X509_STORE_CTX_get0_chain(check);
            for (int index = 0; index < sk_X509_num(chain); index++) {
                grepvine_tls_note_expiry(sk_X509_value(chain, index), expiry);
            }
        } else if (X509_STORE_CTX_get_error(check) != X509_V_OK) {
            result = X509_STORE_CTX_get_error(check);
        }
    }
    X509_STORE_CTX_free(check);
    return result;
}

/// Copies the subject's common name to `name` as UTF-8. Returns its length, or 0 if there is none,
/// there are several, or it is longer than `capacity`.
static inline int grepvine_tls_common_name(
    const X509 *certificate, unsigned char *name, int capacity) {
    const X509_NAME *subject = X509_get_subject_name(certificate);
    int index = X509_NAME_get_index_by_NID(subject, NID_commonName, -1);
    if (index < 0 || X509_NAME_get_index_by_NID(subject, NID_commonName, index) >= 0) return 0;
    unsigned char *text = 0;
    int length =
        ASN1_STRING_to_UTF8(&text, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, index)));
    if (length < 0 || length > capacity) length = 0;
    for (int offset = 0; offset < length; offset++) name[offset] = text[offset];
    // OPENSSL_free would put the absolute path of this file into the binary.
    CRYPTO_free(text, 0, 0);
    return length;
}
