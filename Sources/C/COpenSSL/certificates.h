// Wrappers for the OpenSSL calls that issue X.509 certificates.
#pragma once
#include <arpa/inet.h>
#include <openssl/bn.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

/// Generates a key pair on the curve P-256. Returns null on failure.
static inline EVP_PKEY *grepvine_generate_p256(void) {
    return EVP_PKEY_Q_keygen(0, 0, "EC", "P-256");
}

/// Adds an extension that is written as in x509v3_config(5). Returns 1 on success.
static inline int grepvine_certificate_extend(
    X509 *certificate, X509 *issuer, const char *name, const char *value) {
    X509V3_CTX context;
    X509V3_set_ctx(&context, issuer, certificate, 0, 0, 0);
    X509_EXTENSION *extension = X509V3_EXT_nconf(0, &context, name, value);
    int result = extension && X509_add_ext(certificate, extension, -1) == 1;
    X509_EXTENSION_free(extension);
    return result;
}

/// Gives a certificate a random, positive serial number. Returns 1 on success.
static inline int grepvine_certificate_number(X509 *certificate) {
    BIGNUM *number = BN_new();
    int result = number && BN_rand(number, 127, BN_RAND_TOP_ONE, BN_RAND_BOTTOM_ANY) == 1
        && BN_to_ASN1_INTEGER(number, X509_get_serialNumber(certificate));
    BN_free(number);
    return result;
}

/// Writes the DNS names and IP addresses of a certificate to `output`, one per line.
static inline void grepvine_certificate_hosts(X509 *certificate, BIO *output) {
    GENERAL_NAMES *names = X509_get_ext_d2i(certificate, NID_subject_alt_name, 0, 0);
    for (int index = 0; index < sk_GENERAL_NAME_num(names); index++) {
        int type = 0;
        const ASN1_STRING *name =
            GENERAL_NAME_get0_value(sk_GENERAL_NAME_value(names, index), &type);
        if (type != GEN_DNS && type != GEN_IPADD) continue;
        int length = ASN1_STRING_length(name);
        const unsigned char *bytes = ASN1_STRING_get0_data(name);
        char text[INET6_ADDRSTRLEN];
        if (type == GEN_DNS) {
            BIO_write(output, bytes, length);
        } else if (length == 4 || length == 16) {
            inet_ntop(length == 4 ? AF_INET : AF_INET6, bytes, text, sizeof text);
            BIO_puts(output, text);
        }
        BIO_puts(output, "\n");
    }
    GENERAL_NAMES_free(names);
}
