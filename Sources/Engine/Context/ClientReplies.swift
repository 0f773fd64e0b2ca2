import GrepvineDistCore

/// Replies that wait for the runtime, and the order in which each connection's requests run.
package struct ClientReplies: ~Copyable {
    /// Replies to fast-path GETs and SETs.
    package var plain = PlainReplies()
    /// Requests of one connection for one key; a reply releases the next request.
    var order = KeyOrder()
    /// Bytes of the values in reply effects, valid while the effects have not been taken.
    private var valueBytes = 0

    /// Bytes that wait for the runtime. Front ends start no more reads above a limit (W6).
    func pendingBytes(hasEffects: Bool) -> Int { (hasEffects ? valueBytes : 0) + plain.bytes }

    mutating func add(_ response: Response, to id: RequestID, in effects: inout [Effect]) {
        if id.line != 0 { order.answered(id.line, wrote: response.version) }
        var id = id
        id.line = 0
        if effects.isEmpty { valueBytes = 0 }
        valueBytes += response.valueBytes
        effects.append(.reply(response, id))
    }

    /// Replies to a Redis client that its SET is done, or that the key of its GET does not exist.
    mutating func add(plainly kind: PlainReplies.Kind, to id: RequestID, wrote: Version = .zero) {
        if id.line != 0 { order.answered(id.line, wrote: wrote) }
        plain.append(kind, to: id)
    }

    /// Replies to the GET of a Redis client.
    mutating func add(value: UnsafeRawBufferPointer, to id: RequestID) {
        if id.line != 0 { order.answered(id.line, wrote: .zero) }
        plain.append(value: value, to: id)
    }
}
