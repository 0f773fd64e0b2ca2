package import GrepvineDistCore
package import GrepvineNodeCore
import GrepvineTransport

/// The changes of users and tokens that clients of this node wait for. Each passes three stages:
/// the worker thread hashes its passwords, the council decides, and the members confirm.
package struct AccountChangeQueue {
    /// A rule whose password, if it has one, is not hashed yet.
    enum Draft {
        case ready(AccountChange.Step)
        /// The positions of the password's hashes in the task. The last has a new salt if `adds`.
        case password(Range<Int>, adds: Bool)
    }

    package struct Pending {
        package let id: UInt64
        let request: RequestID
        package var change: AccountChange
        var drafts: [Draft] = []
        var report = AccessReport()
        /// The epoch that has the change, and until when members may confirm it; nil until decided.
        var confirmation: (epoch: UInt64, deadline: Instant)?

        /// Completes the change with the hashes and the random bytes of its task.
        mutating func complete(hashes: [PasswordHash], randomBytes: [UInt8]) {
            switch change.action {
            case .setUser(let name, _, let mustBeNew):
                let steps = drafts.map { draft -> AccountChange.Step in
                    switch draft {
                    case .ready(let step): step
                    case .password(let range, adds: false):
                        .removePassword(Array(hashes[range]))
                    case .password(let range, adds: true):
                        .addPassword(
                            new: hashes[range.upperBound - 1],
                            known: Array(hashes[range]))
                    }
                }
                change.action = .setUser(name, steps, mustBeNew: mustBeNew)
            case .addToken(let draft):
                let id = Array(randomBytes.prefix(Credentials.tokenIDLength / 2)).hexadecimal
                let secret = Array(randomBytes.suffix(32)).hexadecimal
                report.token = Credentials.tokenPrefix + id + "_" + secret
                var token = Account(name: Account.tokenPrefix + id)
                token.isEnabled = true
                token.selectors = draft.selectors
                token.limits = draft.limits
                token.expiry = draft.expiry
                token.comment = draft.comment
                token.secretDigest = SHA256.digest(of: Array(report.token.utf8))
                report.tokens = [AccessReport.Entry(token)]
                change.action = .addToken(token)
            case .delete: break
            }
        }
    }

    private var queue: [Pending] = []

    private static let capacity = 16
    private static let confirmationTimeout = Duration.seconds(2)

    mutating func append(_ pending: Pending) throws(GrepvineError) {
        guard queue.count < Self.capacity else {
            throw ClusterView.refusal("too many changes of users are pending", .overloaded)
        }
        queue.append(pending)
    }

    /// Completes the change that has waited for the task, if there is one, and returns it. Refuses
    /// it if the task has failed.
    mutating func complete(with result: CredentialTask.Result, _ context: NodeContext) -> Pending? {
        guard let index = queue.firstIndex(where: { $0.id == result.id }) else { return nil }
        guard let hashes = result.hashes else {
            context.reply(.failure(CredentialTask.shortage), to: queue.remove(at: index).request)
            return nil
        }
        queue[index].complete(hashes: hashes, randomBytes: result.randomBytes)
        return queue[index]
    }

    /// Starts to wait for confirmations once the council has decided on a change.
    package mutating func handleDecision(
        on id: UInt64, _ response: Response, reports: [NodeID: RebalanceReport],
        _ context: NodeContext
    ) {
        guard let index = queue.firstIndex(where: { $0.id == id }) else { return }
        guard case .topology(let decided) = response else {
            return context.reply(response, to: queue.remove(at: index).request)
        }
        queue[index].confirmation = (decided.epoch, context.now.instant + Self.confirmationTimeout)
        confirm(by: reports, context)
    }

    /// Answers the changes that every reachable member has applied, or whose time is up.
    package mutating func confirm(by reports: [NodeID: RebalanceReport], _ context: NodeContext) {
        for pending in queue {
            guard let (epoch, deadline) = pending.confirmation else { continue }
            let missing = (context.topology?.members.map(\.id) ?? []).filter {
                $0 != context.id && reports[$0]?.epoch ?? 0 < epoch
            }
            guard
                deadline <= context.now.instant
                    || !missing.contains(where: { context.isReachable($0) })
            else { continue }
            var report = pending.report
            report.unconfirmed = missing.map { context.name(of: $0) }.sorted()
            queue.removeAll { $0.id == pending.id }
            context.reply(.access(report), to: pending.request)
        }
    }
}

extension AccessReport.Entry {
    init(_ account: Account) {
        guard account.isToken else {
            self.init(name: account.name, rules: account.description, expiry: nil, comment: "")
            return
        }
        self.init(
            name: String(account.name.dropFirst(Account.tokenPrefix.count)),
            rules: account.permissionRules.joined(separator: " "), expiry: account.expiry,
            comment: account.comment)
    }
}
