import COpenSSL
import CPOSIX
import GrepvineDistCore

/// Reads certificates and keys, for the client library as well as for nodes.
package enum PEMFile {
    /// Far more than a system's bundle of all public authorities.
    private static let maxSize = 16 << 20

    /// Returns the text of a file as UTF-8 with line feeds, and without byte order marks.
    package static func read(_ path: String) throws(TLSError) -> [UInt8] {
        let code = grepvine_check_readable(path)
        guard code == 0 else { throw TLSError(file: path, reason: errorText(-code)) }
        ERR_clear_error()
        guard let file = BIO_new_file(path, "rb") else {
            throw TLSError(file: path, reason: "cannot be opened (\(TLSError.takeReason()))")
        }
        defer { BIO_free(file) }
        var bytes: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 16 << 10)
        while true {
            let count = Int(BIO_read(file, &chunk, 16 << 10))
            guard count >= 0, ERR_peek_error() == 0 else {
                throw TLSError(file: path, reason: "cannot be read (\(TLSError.takeReason()))")
            }
            if count == 0 { break }
            bytes += chunk[..<count]
            guard bytes.count <= maxSize else {
                throw TLSError(file: path, reason: "file size exceeds the limit of 16m")
            }
        }
        do { bytes = try TextDecoder.decode(bytes) } catch {
            throw TLSError(file: path, reason: error.reason)
        }
        return TextDecoder.lines(of: bytes).flatMap { Array($0) + [UInt8(ascii: "\n")] }
    }
}
