/// Base64 encoding with the URL- and filename-safe alphabet and no padding (RFC 4648 §5).
package enum Base64URL {
    package static func encoded(_ bytes: [UInt8]) -> String {
        var text: [UInt8] = []
        Base64.append(bytes, in: .url, to: &text)
        return String(decoding: text, as: UTF8.self)
    }

    /// Decodes `text`. Returns nil for any text that `encoded` cannot produce, so no two texts
    /// decode to the same bytes.
    package static func decoded(_ text: String) -> [UInt8]? {
        Base64.decoded(text.utf8, in: .url)
    }
}
