import GrepvineDistCore
import GrepvineJSON

/// An HTTP error response in the problem details format (RFC 9457). `code` is stable and
/// machine-readable; `detail` is for humans.
struct HTTPProblem: Error, Equatable {
    var status: Int
    let code: String
    var detail: String
    var headers: [HTTPHeader] = []
    /// Whether the request has certainly changed nothing.
    private var isDefinite = true
    /// The counts and errors of an ingest request.
    var ingestResult: IngestResult?

    static let contentType = "application/problem+json"

    init(_ status: Int, _ code: String, _ detail: String, headers: [HTTPHeader] = []) {
        self.status = status
        self.code = code
        self.detail = detail
        self.headers = headers
    }

    init(_ failure: GrepvineError) {
        let status = Self.status(of: failure.protocolCode)
        let headers: [HTTPHeader] =
            switch status {
            case 401:
                ["Bearer", "Basic"].map {
                    HTTPHeader("www-authenticate", $0 + #" realm="grepvine""#)
                }
            case 429, 503: [Self.retryAfter]
            default: []
            }
        self.init(status, failure.code.rawValue, failure.message, headers: headers)
        isDefinite = failure.isDefinite
    }

    static func badRequest(_ detail: String) -> HTTPProblem {
        HTTPProblem(400, GrepvineError.Code.badRequest.rawValue, detail)
    }

    static func notFound(_ detail: String, headers: [HTTPHeader] = []) -> HTTPProblem {
        HTTPProblem(404, "not-found", detail, headers: headers)
    }

    /// Creates the problem for a failure, or for a response of a type that was not asked for.
    init(unexpected response: Response) { self.init(GrepvineError(unexpected: response)) }

    /// The problem as the failure of a request that has changed nothing.
    var failure: GrepvineError { .notApplied(GrepvineError.Code(rawValue: code), detail) }

    /// The outcome of a request whose connection closed. It is only counted and logged.
    static let disconnected = HTTPProblem(499, "disconnected", "the connection closed")

    /// The problem as the response to a request that changes data. Its status is 503 if the request
    /// may be sent again, and 504 if its outcome is unknown.
    ///
    /// - Parameter isAtLeastOnce: Whether the sender must repeat the request even then. Log shippers
    ///   do so after 503, but may drop their data after 504.
    func forWrite(isAtLeastOnce: Bool) -> HTTPProblem {
        guard status == 504, isDefinite || isAtLeastOnce else { return self }
        return HTTPProblem(503, code, detail, headers: headers + [Self.retryAfter])
    }

    static let retryAfter = HTTPHeader("retry-after", "1")

    private static func status(of code: GrepvineError.Code) -> Int {
        switch code {
        case .badRequest, .badPattern, .badCursor: 400
        case .unauthorized, .unauthenticated: 401
        case .permissionDenied: 403
        case .unknownJob: 404
        case .rateLimited: 429
        case .conflict, .jobExists: 409
        case .tooLarge: 413
        case DecodedRead.unreadableCode: 422
        case .notEnabled: 501
        case .notReady, .overloaded, .unavailable, .stale, .notOwner, .clockSkew, .disconnected,
            .cancelled:
            503
        case .timedOut, .indeterminate: 504
        default: 500
        }
    }

    var responseHeaders: [HTTPHeader] { [.contentType(Self.contentType)] + headers }

    /// Returns the JSON body of the response, terminated by a newline.
    func document(requestID: String) -> [UInt8] {
        JSONWriter.record { json in
            json.member("type", "about:blank")
            json.member("title", HTTPReasonPhrase.phrase(status))
            json.member("status", status)
            json.member("code", code)
            json.member("detail", detail)
            if let ingestResult {
                ingestResult.write(to: &json)
                json.member("unconfirmed", ingestResult.unconfirmed)
            }
            json.member("request_id", requestID)
        }
    }
}
