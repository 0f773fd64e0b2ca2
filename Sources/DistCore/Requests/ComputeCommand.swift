/// A step of the Swift client's get-or-compute, sent as an atomic command (docs/design/client.md).
///
/// The first four steps run on the key itself, and the version in their response is the key's. The
/// next three run on the key's *lease record*, a system record that names the holder of the lease
/// or notes that the last computation found nothing. The last two run on a `TagKey`.
package enum ComputeCommand: Hashable, Sendable {
    /// Replies with the value's remaining time to live in milliseconds, -1 if it has no expiry, or
    /// null if the key has no value.
    case inspect
    /// Writes a new tombstone, the *placeholder*, and replies OK if the key has no value. Otherwise
    /// replies like `inspect`.
    case placeholder
    /// Like `placeholder`, but replies null and keeps a placeholder that is already there.
    /// Computations without a lease could otherwise keep each other from storing.
    case sharedPlaceholder
    /// Replaces the key's record and replies OK if it still has this version, and else replies
    /// null. Without a value, writes a new placeholder.
    case fill(ifVersion: GrepvineVersion, Value?)
    /// Takes or extends the lease and replies OK. Otherwise replies with the decimal number of the
    /// other holder, or the placeholder of a "not found" result other than `replacing`.
    case acquire(holder: UInt64, ttl: Duration, replacing: GrepvineVersion?)
    /// Extends the lease and replies OK if the holder still has it, and else replies null.
    case renew(holder: UInt64, ttl: Duration)
    /// Ends the holder's lease, and optionally leaves a "not found" result in its place.
    case release(holder: UInt64, NotFound?)
    /// Creates the tag unless it exists, and replies OK. The version in the response is the tag's.
    case createTag
    /// Deletes the tag and replies OK. Like a delete at QUORUM, it always writes a tombstone.
    case invalidateTag

    /// A computed value and the attributes with which it is stored.
    package struct Value: Hashable, Sendable {
        package let bytes: [UInt8]
        /// One of `bytes`, `text` and `json`.
        package let contentType: GrepvineContentType
        /// Any expiration but `keep`.
        package let expiration: GrepvineExpiration
        /// The stamp for the record, or 0 for a value without tags.
        package let stamp: UInt64

        package init(
            _ bytes: [UInt8], _ contentType: GrepvineContentType, _ expiration: GrepvineExpiration,
            stamp: UInt64 = 0
        ) {
            self.stamp = stamp
            self.bytes = bytes
            self.contentType = contentType
            self.expiration = expiration
        }
    }

    /// A "not found" result. It is valid until it expires or `placeholder` is replaced.
    package struct NotFound: Hashable, Sendable {
        package let placeholder: GrepvineVersion
        package let ttl: Duration

        package init(placeholder: GrepvineVersion, ttl: Duration) {
            self.placeholder = placeholder
            self.ttl = ttl
        }
    }

    /// The longest lifetimes of a lease, a "not found" result and a lock, which are never evicted.
    package static let maxLeaseTTL = Duration.seconds(60)
    package static let maxNotFoundTTL = Duration.seconds(600)
    package static let maxLockTTL = Duration.seconds(86_400)

    /// The age at which a computation replaces its placeholder. Under memory pressure, a tombstone
    /// can be purged after two seconds.
    package static let maxPlaceholderAge = Duration.seconds(1)
}

extension ComputeCommand {
    /// Decodes a command. Returns nil for any other command, and for invalid arguments.
    package init?(_ command: AtomicCommand) {
        guard command.operation.isCompute else { return nil }
        let arguments = command.arguments
        let words: [String] = (0..<min(6, arguments.count)).map {
            String(decoding: arguments[$0].prefix(64), as: UTF8.self)
        }
        switch (command.operation, arguments.count) {
        case (.inspect, 1): self = .inspect
        case (.createTag, 1): self = .createTag
        case (.invalidateTag, 1): self = .invalidateTag
        case (.fill, 1): self = .placeholder
        case (.fill, 2) where words[1] == "shared": self = .sharedPlaceholder
        case (.fill, 2), (.fill, 7):
            let value = arguments.count == 7 ? Self.value(Array(arguments[6]), words) : nil
            guard let version = GrepvineVersion(words[1]), value != nil || arguments.count == 2
            else {
                return nil
            }
            self = .fill(ifVersion: version, value)
        case (.lease, 5):
            guard let step = Self.leaseCommand(words) else { return nil }
            self = step
        default: return nil
        }
    }

    private static func value(_ bytes: [UInt8], _ words: [String]) -> Value? {
        guard let tag = UInt8(words[2]), tag <= GrepvineContentType.json.rawValue,
            let number = Int64(words[4]), let stamp = UInt64(words[5])
        else { return nil }
        let type = GrepvineContentType(rawValue: tag)
        return switch words[3] {
        case "never": Value(bytes, type, .never, stamp: stamp)
        case "after": Value(bytes, type, .after(.milliseconds(number)), stamp: stamp)
        case "at": Value(bytes, type, .at(GrepvineTime(milliseconds: number)), stamp: stamp)
        default: nil
        }
    }

    private static func leaseCommand(_ words: [String]) -> ComputeCommand? {
        let placeholder = GrepvineVersion(words[4])
        guard let holder = UInt64(words[2]), let milliseconds = UInt32(words[3]),
            placeholder != nil || words[4].isEmpty
        else { return nil }
        let ttl = Duration.milliseconds(milliseconds)
        switch words[1] {
        case "acquire" where ttl <= maxLeaseTTL:
            return .acquire(holder: holder, ttl: ttl, replacing: placeholder)
        case "renew" where ttl <= maxLeaseTTL: return .renew(holder: holder, ttl: ttl)
        case "release" where ttl <= maxNotFoundTTL:
            return .release(holder: holder, placeholder.map { NotFound(placeholder: $0, ttl: ttl) })
        default: return nil
        }
    }
}

extension AtomicCommand {
    package init(_ command: ComputeCommand) {
        switch command {
        case .inspect: self.init(.inspect, operands: [])
        case .placeholder: self.init(.fill, operands: [])
        case .sharedPlaceholder: self.init(.fill, "shared")
        case .fill(let version, nil): self.init(.fill, "\(version)")
        case .fill(let version, let value?):
            let expiry =
                switch value.expiration {
                case .never, .keep: ["never", "0"]
                case .after(let ttl): ["after", "\(ttl.wholeMilliseconds)"]
                case .at(let time): ["at", "\(time.milliseconds)"]
                }
            let words =
                ["\(version)", "\(value.contentType.rawValue)"] + expiry + ["\(value.stamp)"]
            self.init(.fill, operands: words.map { Array($0.utf8) } + [value.bytes])
        case .acquire(let holder, let ttl, let placeholder):
            self.init(lease: "acquire", holder, ttl, placeholder)
        case .renew(let holder, let ttl): self.init(lease: "renew", holder, ttl, nil)
        case .release(let holder, let result):
            self.init(lease: "release", holder, result?.ttl ?? .zero, result?.placeholder)
        case .createTag: self.init(.createTag, operands: [])
        case .invalidateTag: self.init(.invalidateTag, operands: [])
        }
    }

    private init(
        lease action: String, _ holder: UInt64, _ ttl: Duration, _ placeholder: GrepvineVersion?
    ) {
        self.init(
            .lease, action, "\(holder)", "\(ttl.wholeMilliseconds)",
            placeholder?.description ?? "")
    }
}
