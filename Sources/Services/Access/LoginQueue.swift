import GrepvineDistCore
import GrepvineNodeCore
import GrepvineTransport

/// The logins that wait for a password hash, or for the delay that follows failed logins.
///
/// Once a login to a user from a host has failed, right and wrong passwords from that host wait
/// alike, and the number of waiting attempts is bounded. A quick answer therefore does not let an
/// attacker test passwords faster.
struct LoginQueue {
    /// A user name as tried from one host. The name is empty for tokens.
    struct Source: Hashable {
        let host: String
        let user: String
    }

    /// One password as tried from one source, and the connections that wait for the result.
    private struct Attempt {
        let source: Source
        let digest: [UInt8]
        let address: String
        var waiters: [RequestID]
        /// The task that hashes the password; nil once the result is known.
        var task: UInt64?
        var match: PasswordHash?
        var due = Instant.start
    }

    private var attempts: [Attempt] = []
    private var penalties: [Source: (failures: Int, until: Instant)] = [:]
    /// The SHA-256 of the passwords that have been verified, so that each is hashed only once.
    private var verified: [PasswordHash: [UInt8]] = [:]
    /// The logins that were answered with success, until their front end completes them.
    var accepted: [UInt64: (name: String, generation: UInt64)] = [:]

    private static let maxAttempts = 256
    private static let maxAttemptsPerHost = 32
    private static let delayPerFailure = Duration.milliseconds(100)
    /// Below the timeouts with which clients connect, so that they can report the refusal.
    private static let maxDelay = Duration.milliseconds(1500)
    private static let penaltyLifetime = Duration.seconds(60)

    static let wrongCredentials = GrepvineError.notApplied(
        .unauthenticated, "the user name, password or token is wrong, expired or revoked")

    /// Checks a password for an account, which is nil if it is unknown or the secret is an invalid
    /// token.
    mutating func begin(
        _ source: Source, digest: [UInt8], for account: Account?, address: String,
        _ request: RequestID, _ context: NodeContext
    ) -> LoginResult {
        if let index = attempts.firstIndex(where: { $0.source == source && $0.digest == digest }) {
            attempts[index].waiters.append(request)
            return .pending
        }
        guard attempts.count < Self.maxAttempts,
            attempts.count(where: { $0.source.host == source.host }) < Self.maxAttemptsPerHost
        else {
            context.metrics.access.failedLogins += 1
            return .refused(
                .notApplied(.rateLimited, "too many logins are in progress; retry later"))
        }
        var attempt = Attempt(source: source, digest: digest, address: address, waiters: [request])
        if let match = account?.passwords.first(where: { verified[$0] == digest }) {
            guard let until = penalties[source]?.until, context.now.instant < until else {
                return .accepted
            }
            attempt.match = match
            attempt.due = until
        } else if source.user.isEmpty {
            attempt.due = penalize(source, now: context.now.instant)
        } else {
            // An unknown user costs a hash too, so that the time does not tell which users exist.
            let salts: [[UInt8]?] = account?.passwords.map(\.salt) ?? []
            let task = CredentialTask(
                id: context.nextID(),
                inputs: (salts.isEmpty ? [nil] : salts).map { .init(digest: digest, salt: $0) })
            attempt.task = task.id
            context.perform(.credentials(task))
        }
        attempts.append(attempt)
        return .pending
    }

    /// Records the hashes of an attempt's password. Without them, it fails with no penalty.
    mutating func finish(
        _ result: CredentialTask.Result, _ table: AccountTable, _ context: NodeContext
    ) {
        guard let index = attempts.firstIndex(where: { $0.task == result.id }) else { return }
        guard let hashes = result.hashes else {
            for request in attempts.remove(at: index).waiters {
                context.reply(.failure(CredentialTask.shortage), to: request)
            }
            return
        }
        let now: Instant = context.now.instant
        let source = attempts[index].source
        let match = table.entries[source.user]?.account.passwords.first(where: hashes.contains)
        attempts[index].task = nil
        attempts[index].match = match
        if let match { verified[match] = attempts[index].digest }
        attempts[index].due =
            match == nil ? penalize(source, now: now) : penalties[source]?.until ?? now
    }

    /// Answers the attempts whose delay has passed.
    mutating func release(_ table: AccountTable, _ log: inout AccessLog, _ context: NodeContext) {
        let now = context.now
        if !penalties.isEmpty {
            penalties = penalties.filter { now.instant < $0.value.until + Self.penaltyLifetime }
        }
        func isDue(_ attempt: Attempt) -> Bool { attempt.task == nil && attempt.due <= now.instant }
        for attempt in attempts where isDue(attempt) {
            let account = table.active(attempt.source.user, at: now.wall)?.account
            guard let account, let match = attempt.match, account.passwords.contains(match) else {
                refuse(attempt, table, &log, context)
                continue
            }
            for request in attempt.waiters {
                accepted[request.session] = (account.name, account.generation)
                context.reply(.access(AccessReport()), to: request)
            }
        }
        attempts.removeAll(where: isDue)
    }

    /// Forgets a closed connection. Its attempt still counts until it is due.
    mutating func cancel(_ session: UInt64) {
        accepted[session] = nil
        for index in attempts.indices {
            attempts[index].waiters.removeAll { $0.session == session }
        }
    }

    mutating func forgetPasswords(notIn table: AccountTable) {
        let stored = Set(table.entries.values.flatMap(\.account.passwords))
        verified = verified.filter { stored.contains($0.key) }
    }

    private mutating func penalize(_ source: Source, now: Instant) -> Instant {
        let failures = (penalties[source]?.failures ?? 0) + 1
        let until = now + min(Self.delayPerFailure * failures, Self.maxDelay)
        penalties[source] = (failures, until)
        return until
    }

    private func refuse(
        _ attempt: Attempt, _ table: AccountTable, _ log: inout AccessLog, _ context: NodeContext
    ) {
        // An unknown name may be a password that was typed into the wrong field.
        let name = attempt.source.user
        let user = table.entries[name] != nil ? name : name.isEmpty ? "(token)" : "(unknown)"
        context.metrics.access.failedLogins += UInt64(max(1, attempt.waiters.count))
        log.record(
            "auth", Array("AUTH".utf8), context: "toplevel", user: user, address: attempt.address,
            at: context.now.wall)
        context.log(
            .warning, "login-failed", ["user": .text(user), "address": .text(attempt.address)])
        for request in attempt.waiters {
            context.reply(.failure(Self.wrongCredentials), to: request)
        }
    }
}
