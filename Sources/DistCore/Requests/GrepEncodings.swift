/// The encodings that a search removed from a value, and the reasons why it could not read all of
/// the value.
package struct GrepEncodings: OptionSet, Hashable, Sendable, CustomStringConvertible {
    /// One bit for each member.
    package let rawValue: UInt32

    package init(rawValue: UInt32) { self.rawValue = rawValue }

    /// Base64 in the standard or the URL-safe alphabet (RFC 4648).
    package static var base64: Self { Self(rawValue: 1 << 0) }
    /// A zlib stream (RFC 1950).
    package static var zlib: Self { Self(rawValue: 1 << 1) }
    /// A gzip member (RFC 1952).
    package static var gzip: Self { Self(rawValue: 1 << 2) }
    /// A Zstandard frame (RFC 8878).
    package static var zstd: Self { Self(rawValue: 1 << 3) }
    /// An LZ4 frame, or an LZ4 block as GLIDE or phpredis store it.
    package static var lz4: Self { Self(rawValue: 1 << 4) }
    /// The escape sequences of JSON strings (RFC 8259).
    package static var jsonEscapes: Self { Self(rawValue: 1 << 5) }
    /// An xz stream, which is not searched.
    package static var xz: Self { Self(rawValue: 1 << 6) }
    /// A bzip2 stream, which is not searched.
    package static var bzip2: Self { Self(rawValue: 1 << 7) }
    /// A stream that breaks off, is corrupt or needs a dictionary.
    package static var damaged: Self { Self(rawValue: 1 << 8) }
    /// A value that expands beyond 16 MiB, or has more than three layers.
    package static var oversized: Self { Self(rawValue: 1 << 9) }
    /// MessagePack, which is shown as JSON.
    package static var messagePack: Self { Self(rawValue: 1 << 10) }
    /// Python's pickle, which is shown as JSON.
    package static var pickle: Self { Self(rawValue: 1 << 11) }
    /// The format of PHP's `serialize`, which is shown as JSON.
    package static var php: Self { Self(rawValue: 1 << 12) }
    /// Ruby's Marshal, which is shown as JSON.
    package static var marshal: Self { Self(rawValue: 1 << 13) }
    /// A cache library's header before uncompressed JSON.
    package static var header: Self { Self(rawValue: 1 << 14) }
    /// A value, or an element of it, that `GrepSummary.untestedValues` counts.
    package static var untested: Self { Self(rawValue: 1 << 15) }
    /// Java's serialization, which is shown as JSON.
    package static var java: Self { Self(rawValue: 1 << 16) }
    /// The mark with which Kryo ends a string.
    package static var kryo: Self { Self(rawValue: 1 << 17) }
    /// A value, or an element of it, that `GrepSummary.unrecognizedValues` counts.
    package static var unrecognized: Self { Self(rawValue: 1 << 18) }
    /// A value that `GrepSummary.doubtfulTimes` counts. The coordinator removes it from the hit.
    package static var doubtfulTime: Self { Self(rawValue: 1 << 30) }
    /// In a followed grep with a `TagView`, a value that has no tags. The client removes it.
    package static var untagged: Self { Self(rawValue: 1 << 29) }
    /// A value that `GrepSummary.untimedValues` counts.
    package static var untimed: Self { Self(rawValue: 1 << 19) }
    /// The byte order mark of UTF-8.
    package static var byteOrderMark: Self { Self(rawValue: 1 << 20) }
    /// UTF-16 with a byte order mark, which is shown as UTF-8.
    package static var utf16: Self { Self(rawValue: 1 << 21) }
    /// The members that say why a part of a value was not searched.
    package static var unreadable: Self {
        Self(rawValue: xz.rawValue | bzip2.rawValue | damaged.rawValue | oversized.rawValue)
    }

    /// Whether a part of the value was recognised but not searched.
    package var isUnreadable: Bool { rawValue & Self.unreadable.rawValue != 0 }

    /// Whether the summary counts the value, which therefore has a hit even without matching lines.
    package var isReported: Bool {
        isUnreadable || contains(.doubtfulTime)
            || rawValue
                & (Self.untested.rawValue | Self.unrecognized.rawValue | Self.untimed.rawValue) != 0
    }

    /// The stable names of the members, such as `base64`, `zlib` and `json-escapes`.
    package var names: [String] {
        Self.allNames.enumerated().filter { rawValue >> $0.offset & 1 == 1 }.map(\.element)
    }

    /// The names of the members, separated by commas.
    package var description: String { names.joined(separator: ", ") }

    private static let allNames = [
        "base64", "zlib", "gzip", "zstd", "lz4", "json-escapes", "xz", "bzip2", "damaged",
        "oversized", "msgpack", "pickle", "php", "marshal", "header", "untested", "java", "kryo",
        "unrecognized", "untimed", "bom", "utf-16",
    ]
}
