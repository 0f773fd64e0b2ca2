import COpenSSL

/// SHA-1, which Redis clients use to identify scripts (`EVALSHA`). Not used for security.
package enum SHA1 {
    /// Returns the SHA-1 digest of `bytes` as 40 lowercase hexadecimal digits.
    package static func hexDigest(of bytes: [UInt8]) -> String {
        var digest = [UInt8](repeating: 0, count: 20)
        var length: UInt32 = 0
        let status = EVP_Digest(bytes, bytes.count, &digest, &length, EVP_sha1(), nil)
        precondition(status == 1, "SHA-1 is not available in OpenSSL")
        let digits = Array("0123456789abcdef".utf8)
        return String(
            decoding: digest.flatMap { [digits[Int($0 >> 4)], digits[Int($0 & 15)]] },
            as: UTF8.self)
    }
}
