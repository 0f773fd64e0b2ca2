public import GrepvineDistCore

#if canImport(FoundationEssentials)
    public import FoundationEssentials
#else
    public import Foundation
#endif

extension GrepvineFailure.Code {
    /// The client has not been started, or has been shut down. Nothing was sent.
    public static let notRunning = GrepvineFailure.Code(rawValue: "not-running")
    /// `start()` or `run()` was called a second time.
    public static let alreadyRunning = GrepvineFailure.Code(rawValue: "already-running")
    /// No node could be reached. Check the seed addresses and the network.
    public static let unreachable = GrepvineFailure.Code(rawValue: "unreachable")
    /// A setting in the client configuration is invalid. The message names it.
    public static let badConfiguration = GrepvineFailure.Code(rawValue: "bad-configuration")
    /// The client rejected a node's certificate, or the node rejected the client's. The message
    /// gives the reason.
    public static let tlsFailed = GrepvineFailure.Code(rawValue: "tls-failed")
    /// A node's response does not match the request.
    public static let badResponse = GrepvineFailure.Code(rawValue: "bad-response")
    /// A value could not be encoded as JSON, decoded as the requested type, or read by a grep.
    public static let badValue = GrepvineFailure.Code(rawValue: "bad-value")
}

extension GrepvineFailure {
    /// Whether the failure may be transient, so that a retry can succeed.
    ///
    /// Retrying a read is always safe. Retry a write only if `isDefinite` is also true, or pass the
    /// failure's `version` as `retrying`.
    public var isRetryable: Bool {
        switch code {
        case .unavailable, .unreachable, .timedOut, .overloaded, .notReady, .notOwner,
            .disconnected, .conflict, .rateLimited:
            true
        default: false
        }
    }

    /// Converts the error of a client call. `CancellationError` becomes an indefinite `cancelled`,
    /// because a cancelled write may have been applied.
    package init(callError error: any Error) {
        self = error as? GrepvineFailure ?? GrepvineFailure.taskCancelled.indefinite
    }

    /// Runs client calls for a caller that handles cancellation like any other failure.
    package static func catching<Value>(
        _ calls: () async throws -> Value
    ) async throws(GrepvineFailure) -> Value {
        do { return try await calls() } catch { throw GrepvineFailure(callError: error) }
    }

    /// Converts the error reply of a command.
    init(reply text: String, _ code: CommandReply.ErrorCode) {
        switch code {
        case .wrongType: self.init(.wrongType, text)
        case .tooLarge: self.init(.tooLarge, text)
        default: self.init(.badRequest, text)
        }
    }

    static func collection(at key: GrepvineKey) -> GrepvineFailure {
        GrepvineFailure(.wrongType, "the key \(key) holds a collection instead of a string")
    }

    static let taskCancelled = GrepvineFailure(.cancelled, "the task was cancelled")
    static let neverStarted = GrepvineFailure(
        .notRunning, "the client is not running; call start() or run(), or use withClient")
    static let clientShutDown = GrepvineFailure(
        .notRunning, "the client was shut down and cannot be restarted")
}

// Nothing refers to this conformance, so a static linker would omit a file that had only it.
extension GrepvineFailure: LocalizedError {
    /// The failure's description, which `localizedDescription` also returns.
    public var errorDescription: String? { description }
}
