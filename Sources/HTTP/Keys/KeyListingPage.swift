import GrepvineDistCore
import GrepvineJSON

/// One page of a listing, built from keys in ascending order. Keys that contain a delimiter after
/// the prefix are replaced by their common prefix, as in Amazon S3.
struct KeyListingPage {
    /// The last entry that a listing has returned. It is the content of a cursor, which needs no
    /// signature, because the caller's scope is applied to every page.
    struct Position: Equatable {
        let name: [UInt8]
        let isCommonPrefix: Bool

        init(_ name: [UInt8], isCommonPrefix: Bool) {
            self.name = name
            self.isCommonPrefix = isCommonPrefix
        }

        init?(cursor: String) {
            guard let bytes = Base64URL.decoded(cursor), bytes.count > 1, bytes[0] <= 1,
                bytes.count - 1 <= GrepvineKey.maxLength
            else { return nil }
            self.init(Array(bytes.dropFirst()), isCommonPrefix: bytes[0] == 1)
        }

        var cursor: String { Base64URL.encoded([isCommonPrefix ? 1 : 0] + name) }

        /// The position at which a grep continues after this entry; nil if no key can follow it.
        var next: GrepPosition? {
            guard isCommonPrefix else { return GrepPosition(key: GrepvineKey(name)) }
            guard let index = name.lastIndex(where: { $0 < 0xff }) else { return nil }
            // A position within a document includes that document.
            return GrepPosition(key: GrepvineKey(name[..<index] + [name[index] + 1]), line: 1)
        }
    }

    private let prefix: [UInt8]
    let delimiters: [[UInt8]]
    private(set) var position: Position?
    /// The number of entries for which the page still has room.
    private(set) var room: Int
    /// Whether an entry was left out because the page is full.
    private(set) var hasOverflowed = false
    private(set) var keys: [(key: GrepvineKey, version: GrepvineVersion)] = []
    private(set) var commonPrefixes: [[UInt8]] = []
    /// The bytes of entries after which the page ends.
    private var remainingBytes: Int
    private let entryOverhead: Int

    init(
        prefix: [UInt8], delimiters: [[UInt8]], limit: Int, after position: Position?,
        maxBytes: Int,
        entryOverhead: Int
    ) {
        remainingBytes = maxBytes
        self.entryOverhead = entryOverhead
        self.prefix = prefix
        self.delimiters = delimiters
        room = limit
        self.position = position
    }

    mutating func add(_ key: GrepvineKey, _ version: GrepvineVersion) {
        if let position, position.isCommonPrefix, key.bytes.starts(with: position.name) { return }
        guard room > 0 else {
            hasOverflowed = true
            return
        }
        let rest = key.bytes.dropFirst(prefix.count)
        let end = delimiters.lazy.compactMap { rest.firstRange(of: $0)?.upperBound }.min()
        let name = end.map { Array(key.bytes[..<$0]) } ?? key.bytes
        if end == nil { keys.append((key, version)) } else { commonPrefixes.append(name) }
        position = Position(name, isCommonPrefix: end != nil)
        remainingBytes -= name.count + entryOverhead
        room = remainingBytes > 0 ? room - 1 : 0
    }

    /// Returns the body of the response.
    func document(isLast: Bool) -> [UInt8] {
        JSONWriter.record { json in
            json.objects("keys", of: keys) { json, entry in
                json.member("key", orBase64: "key_bytes", entry.key.bytes)
                json.member("version", entry.version.description)
            }
            json.objects("prefixes", of: commonPrefixes) { json, name in
                json.member("prefix", orBase64: "prefix_bytes", name)
            }
            json.member("cursor", isLast ? nil : position?.cursor)
        }
    }
}
