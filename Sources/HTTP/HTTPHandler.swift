import GrepvineDistCore
import GrepvineTransport

/// The state machine of one HTTP request. The session does framing, authentication, decompression
/// and limits, and calls the handler until the response is complete, which may be before the end of
/// the body. A thrown problem becomes the response; if the response has begun, it closes the
/// connection unless `endResponse` completes the response.
protocol HTTPHandler {
    /// Begins the request, before any of the body is read.
    mutating func start(_ call: inout HTTPCall, _ output: inout IOBuffer) throws(HTTPProblem)

    /// False to apply back-pressure: the session passes no body, and does not end it, meanwhile.
    var wantsBody: Bool { get }

    /// Whether a half-close cancels the request. A server cannot tell it from a disconnect until it
    /// writes, and a search may write nothing for a long time.
    var isCancelledByHalfClose: Bool { get }

    /// Whether the response is a stream of changes. It has no end of its own, so a node that shuts
    /// down interrupts it instead of waiting for it.
    var isFeed: Bool { get }

    /// The size of the results that the handler holds until the client has read them.
    var heldBytes: Int { get }

    /// The size of the `SharedPayloads` that the handler refers to.
    var sharedBytes: Int { get }

    /// The handler that replaces this one after `endBody`, if the body has selected another.
    var successor: (any HTTPHandler)? { get }

    /// Takes up to 64 KiB of a streamed body, decoded. The bytes are valid only during the call.
    mutating func receive(
        body: UnsafeRawBufferPointer, _ call: inout HTTPCall, _ output: inout IOBuffer
    ) throws(HTTPProblem)

    /// Marks the end of the request, also of one without a body. A buffered body is `call.body`.
    mutating func endBody(_ call: inout HTTPCall, _ output: inout IOBuffer) throws(HTTPProblem)

    /// Takes the reason why the rest of the body cannot be read. A handler that does not throw it
    /// at once must want no more of the body, and throw it later.
    mutating func failBody(_ problem: HTTPProblem) throws(HTTPProblem)

    /// The documents that the request has written so far, which every problem then reports.
    var progress: IngestResult? { get }

    /// Takes the response to the request for which `HTTPCall.submit` returned `number`.
    mutating func deliver(
        _ response: Response, _ number: UInt64, _ call: inout HTTPCall, _ output: inout IOBuffer
    ) throws(HTTPProblem)

    /// Continues after the output has drained or after `HTTPCall.yield`. It may also be called when
    /// the handler has nothing to do.
    mutating func resume(_ call: inout HTTPCall, _ output: inout IOBuffer) throws(HTTPProblem)

    /// Reports a problem in a response that has begun, if its format allows that.
    func endResponse(with problem: HTTPProblem, _ call: inout HTTPCall, _ output: inout IOBuffer)

    /// Releases what the handler holds in the node when the request ends for another reason than
    /// the handler's own response: a problem, a timeout or a disconnect.
    mutating func cancel(_ call: inout HTTPCall)
}

extension HTTPHandler {
    func start(_ call: inout HTTPCall, _ output: inout IOBuffer) throws(HTTPProblem) {}

    var wantsBody: Bool { true }

    var isCancelledByHalfClose: Bool { false }

    var isFeed: Bool { false }
    var heldBytes: Int { 0 }
    var sharedBytes: Int { 0 }

    var progress: IngestResult? { nil }

    func failBody(_ problem: HTTPProblem) throws(HTTPProblem) { throw problem }

    var successor: (any HTTPHandler)? { nil }

    func receive(
        body: UnsafeRawBufferPointer, _ call: inout HTTPCall, _ output: inout IOBuffer
    ) throws(HTTPProblem) {}

    func endBody(_ call: inout HTTPCall, _ output: inout IOBuffer) throws(HTTPProblem) {}

    func deliver(
        _ response: Response, _ number: UInt64, _ call: inout HTTPCall, _ output: inout IOBuffer
    ) throws(HTTPProblem) { throw HTTPProblem(unexpected: response) }

    func resume(_ call: inout HTTPCall, _ output: inout IOBuffer) throws(HTTPProblem) {}

    func endResponse(with problem: HTTPProblem, _ call: inout HTTPCall, _ output: inout IOBuffer) {}

    func cancel(_ call: inout HTTPCall) {}
}
