import GrepvineDataTypes
import GrepvineDistCore
import GrepvineServices

/// The settings of a Redis connection that uses client-side caching (CLIENT TRACKING).
struct TrackingState {
    /// The commands whose keys are tracked.
    enum Selection {
        case all
        /// Only those that follow CLIENT CACHING YES.
        case optIn
        /// All but those that follow CLIENT CACHING NO.
        case optOut
    }

    /// The ACL rule whose key patterns limit the names in broadcasts and redirected messages.
    static let rule: CommandRule = {
        guard let form = RESPCommandSpec.named(CommandID("client"))?.access.subcommands["tracking"]
        else { preconditionFailure("CLIENT TRACKING has no ACL rule") }
        return form.rule
    }()

    var options = TrackingOptions()
    let selection: Selection
    /// Whether CLIENT CACHING applies to the next command or transaction.
    var isOverridden = false
    /// Whether the client caches the reply to the command that is being submitted.
    var cachesReply = false
    /// The approximate memory of the prefixes in bytes.
    var footprint = 0
    var isRedirectBroken = false
    /// The rights under which the tracked keys were read.
    private var selectors: [Selector] = []

    init(selection: Selection, for caller: Caller) {
        self.selection = selection
        _ = adoptRights(of: caller)
    }

    /// Records the caller's current rights, and returns whether they have changed.
    mutating func adoptRights(of caller: Caller) -> Bool {
        guard selectors != caller.permissions.selectors else { return false }
        selectors = caller.permissions.selectors
        options.scope = caller.scope(for: Self.rule)
        return true
    }

    /// Decides whether the reply to a command is cached. As in Redis, CLIENT CACHING lasts through
    /// other CLIENT commands and through a MULTI block.
    ///
    /// - Parameter queued: The commands of the MULTI block, if the command is EXEC.
    mutating func begin(_ spec: RESPCommandSpec, queued: [ArgumentVector]?) {
        let specs = queued?.compactMap { RESPCommandSpec.named($0.id) } ?? [spec]
        // CLIENT CACHING inside a block runs after the block's reads.
        let mayOptIn = queued != nil && specs.contains { $0.traits.contains(.setsCaching) }
        let isSelected =
            switch selection {
            case .all: true
            case .optIn: isOverridden || mayOptIn
            case .optOut: !isOverridden
            }
        cachesReply = isSelected && specs.contains { $0.mayReadKeys }
        if !spec.traits.contains(.keepsCaching) { isOverridden = false }
    }

    /// The flags of CLIENT TRACKINGINFO.
    var flags: [String] {
        let flags = [
            ("on", true), ("bcast", options.isBroadcast), ("optin", selection == .optIn),
            ("caching-yes", selection == .optIn && isOverridden), ("optout", selection == .optOut),
            ("caching-no", selection == .optOut && isOverridden),
            ("noloop", options.skipsOwnWrites), ("broken_redirect", isRedirectBroken),
        ]
        return flags.filter(\.1).map(\.0)
    }
}

extension RESPCommandSpec {
    /// Whether the command is a script or a read-only command with keys, whose reply a client may
    /// cache.
    fileprivate var mayReadKeys: Bool {
        definition.isScript
            || !isWrite && (keys.step > 0 || keys.movable != .none) && !traits.contains(.uncached)
    }
}

extension ClientState {
    /// The reply to CLIENT GETREDIR: the target's ID, 0 without a target, or -1 if tracking is off.
    var redirection: Int64 { tracking.map { Int64(clamping: $0.options.redirect ?? 0) } ?? -1 }

    /// Whether the client caches the reply to the command that is being submitted.
    var cachesReply: Bool { tracking?.cachesReply ?? false }

    /// Whether atomic commands must run as transactions. A Paxos round can combine the commands of
    /// several clients in one version, whose invalidation NOLOOP could then not leave out.
    var needsOwnVersions: Bool { tracking?.options.skipsOwnWrites ?? false }

    /// The flags of CLIENT LIST.
    var flags: String {
        let flags = [
            ("P", isSubscribed), ("t", tracking != nil), ("R", tracking?.isRedirectBroken == true),
            ("B", tracking?.options.isBroadcast == true),
        ]
        return flags.contains(where: \.1) ? flags.filter(\.1).map(\.0).joined() : "N"
    }
}
