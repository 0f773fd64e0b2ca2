public import GrepvineDistCore

#if canImport(FoundationEssentials)
    public import FoundationEssentials
#else
    public import Foundation
#endif

extension GrepvineError.Code {
    /// The client has not been started, or has been shut down. Nothing was sent.
    public static let notRunning = GrepvineError.Code(rawValue: "not-running")
    /// `run()` was called a second time.
    package static let alreadyRunning = GrepvineError.Code(rawValue: "already-running")
    /// No node could be reached. Check the seed addresses and the network.
    public static let unreachable = GrepvineError.Code(rawValue: "unreachable")
    /// A setting in the client configuration is invalid. The message names it.
    package static let badConfiguration = GrepvineError.Code(rawValue: "bad-configuration")
    /// The client rejected a node's certificate, or the node rejected the client's. The message
    /// gives the reason.
    package static let tlsFailed = GrepvineError.Code(rawValue: "tls-failed")
    /// A node's response does not match the request.
    package static let badResponse = GrepvineError.Code(rawValue: "bad-response")
    /// The lease of `withLease` ended while its closure ran. The error is never definite.
    public static let leaseLost = GrepvineError.Code(rawValue: "lease-lost")
    /// A value could not be encoded as JSON, decoded as the requested type, or read by a grep.
    public static let badValue = GrepvineError.Code(rawValue: "bad-value")
}

extension GrepvineError {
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

    /// Whether the application's configuration or permissions are at fault. Unlike an outage, this
    /// lasts until somebody corrects it, so no call waits for its end or works around it.
    var isRefusal: Bool {
        switch code {
        case .unauthenticated, .unauthorized, .permissionDenied, .tlsFailed, .wrongCluster,
            .unsupportedProtocol, .badConfiguration, .notRunning:
            true
        default: false
        }
    }

    /// Converts the error of a client call. `CancellationError` becomes an indefinite `cancelled`,
    /// because a cancelled write may have been applied.
    package init(callError error: any Error) {
        self = error as? GrepvineError ?? GrepvineError.taskCancelled.indefinite
    }

    /// Runs client calls for a caller that handles cancellation like any other failure.
    package static func catching<Value>(
        _ calls: () async throws -> Value
    ) async throws(GrepvineError) -> Value {
        do { return try await calls() } catch { throw GrepvineError(callError: error) }
    }

    init(reply text: String, _ code: CommandReply.ErrorCode, isDefinite: Bool) {
        switch code {
        case .wrongType: self.init(.wrongType, text, isDefinite: isDefinite)
        case .tooLarge: self.init(.tooLarge, text, isDefinite: isDefinite)
        default: self.init(.badRequest, text, isDefinite: isDefinite)
        }
    }

    static func collection(at key: GrepvineKey) -> GrepvineError {
        GrepvineError.notApplied(
            .wrongType, "the key \(key) holds a collection instead of a string")
    }

    static let taskCancelled = GrepvineError.notApplied(.cancelled, "the task was cancelled")
    static let neverStarted = GrepvineError.notApplied(
        .notRunning, "the client is not running; call run(), or use withGrepvineClient")
    static let clientShutDown = GrepvineError.notApplied(
        .notRunning, "the client was shut down and cannot be restarted")
}

// Nothing refers to this conformance, so a static linker would omit a file that had only it.
extension GrepvineError: LocalizedError {
    /// The failure's description, which `localizedDescription` also returns.
    public var errorDescription: String? { description }
}
