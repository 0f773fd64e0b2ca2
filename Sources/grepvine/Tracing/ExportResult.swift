import GrepvineDistCore
import GrepvineDocuments
import GrepvineHTTP
import GrepvineJSON
import GrepvineTools

/// The result of one request to a collector, as the OTLP specification classifies it.
enum ExportResult: Hashable, Sendable {
    /// The collector took the spans, except for `rejected` of them. It may add a message.
    case accepted(rejected: Int, message: String)
    /// The request failed and must not be repeated.
    case rejected(String)
    /// The request failed and may be repeated.
    case unavailable(String, retryAfter: Duration)

    private static let retryableStatuses = [429, 502, 503, 504]
    /// The maximum number of bytes that are quoted from a response.
    private static let maxMessageSize = 200

    /// Classifies an HTTP response.
    ///
    /// - Parameter secrets: Text that is removed from the collector's message, which may quote a
    ///   credential that it refuses.
    init(status: Int, retryAfter: Duration = .zero, body: [UInt8], secrets: [String] = []) {
        func excerpt(_ text: String) -> String {
            let text = secrets.reduce(text) { $0.replacing($1, with: "…") }
            return String(decoding: text.utf8.prefix(Self.maxMessageSize), as: UTF8.self).trimmed
        }
        let json = try? JSONValue(decoding: body)
        guard (200..<300).contains(status) else {
            let message = excerpt(json?["message"]?.string ?? String(decoding: body, as: UTF8.self))
            let reason = "HTTP status \(status)" + (message.isEmpty ? "" : ": \(message)")
            self =
                Self.retryableStatuses.contains(status)
                ? .unavailable(reason, retryAfter: retryAfter) : .rejected(reason)
            return
        }
        // The user interface of a trace store may answer every path with its start page.
        guard body.first(where: { $0 > 0x20 }) != UInt8(ascii: "<") else {
            self = .rejected("the endpoint answered with a web page; check its port and path")
            return
        }
        let partial = json?["partialSuccess"]
        self = .accepted(
            rejected: max(0, partial?["rejectedSpans"]?.integer ?? 0),
            message: excerpt(partial?["errorMessage"]?.string ?? ""))
    }

    /// Describes a request without a response. libcurl quotes a proxy URL that it cannot use, with
    /// the password, so that message is replaced.
    init(curlError: String) {
        let reason =
            curlError.hasPrefix("Unsupported proxy")
            ? "the proxy URL in the environment is invalid or has an unsupported scheme" : curlError
        self = .unavailable(reason, retryAfter: .zero)
    }

    /// A description of what went wrong; nil if nothing did.
    var problem: String? {
        switch self {
        case .accepted(0, let message): message.isEmpty ? nil : "the collector warns: \(message)"
        case .accepted(let rejected, let message):
            "the collector rejected \(rejected.counted("span"))"
                + (message.isEmpty ? "" : ": \(message)")
        case .rejected(let reason), .unavailable(let reason, _): reason
        }
    }
}

extension JSONValue {
    /// A 64-bit integer, which Protobuf's JSON format writes as a string or a number.
    fileprivate var integer: Int? {
        guard case .number(let number) = self else { return string.flatMap { Int($0) } }
        return Int(exactly: number)
    }
}
