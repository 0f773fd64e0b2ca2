package import GrepvineDistCore
package import GrepvineEngine
package import GrepvineTransport

/// Receives responses and push messages, and writes replies in the order of their commands.
extension RedisConnection {
    /// Handles the node's response to request `number`, then writes every reply that is complete
    /// and next in order.
    package func deliver(
        _ response: Response, _ number: UInt64, node: inout Node, output: inout IOBuffer
    ) {
        var size = 0
        lastAnswer = node.now
        switch response {
        case .hits(let batch):
            return collect(batch, number, node: &node, output: &output)
        case .entry(let entry?) where entry.contentType.hasPieces:
            if readsPieces(of: entry, number, node: &node) { return }
        case .entry, .operated: size = response.valueBytes
        case .failure:
            asking?.failed(number)
            collections[number] = nil
        default: break
        }
        if !programs.isEmpty, goesOn(response, number, node: &node) { return }
        guard queue.receive(.response(response), size: size, number) else { return }
        flush(&output, node: &node)
    }

    package func deliver(
        _ page: KeysPage, _ number: UInt64, node: inout Node, output: inout IOBuffer
    ) {
        var page = page
        if collect(&page, number, node: &node) { return }
        let size = page.keys.reduce(0) { $0 + $1.bytes.count }
        let isTooLong = page.count == KeysPage.refusal.count
        let answer: ReplyQueue.Answer =
            isTooLong ? .response(.failure(KeyCollection.tooMany)) : .page(page)
        guard queue.receive(answer, size: size, number) else { return }
        flush(&output, node: &node)
    }

    /// Handles the result of a fast-path GET or SET. If the command is the oldest one, as it
    /// usually is, the reply is written directly.
    package func deliver(
        _ reply: PlainReplies.Reply, of replies: borrowing PlainReplies, node: inout Node,
        output: inout IOBuffer
    ) {
        lastAnswer = node.now
        guard let (version, command) = queue.end(reply.number) else {
            let response = replies.response(reply.kind)
            if queue.receive(.response(response), size: response.valueBytes, reply.number) {
                flush(&output, node: &node)
            }
            return
        }
        switch reply.kind {
        case .ok: output.appendOK()
        case .absent: output.appendNull(version)
        case .value(let start, let count):
            output.appendBulk(replies.value(start: start, count: count))
        }
        if let command { log.answered(command, for: self, now: lastAnswer) }
        if queue.isReady || asking != nil || standingAlone != nil { flush(&output, node: &node) }
    }

    package func deliver(
        _ text: String, _ number: UInt64, node: inout Node, output: inout IOBuffer
    ) {
        guard queue.receive(.text(text), size: text.utf8.count, number) else { return }
        flush(&output, node: &node)
    }

    /// A subscriber is disconnected when its output buffer reaches this many bytes, as in Redis.
    private static let mostUnread = 32 << 20

    /// Sends a Pub/Sub or invalidation message, after the replies to all earlier commands.
    package func deliver(_ message: PublishedMessage, output: inout IOBuffer) {
        guard output.count < Self.mostUnread else {
            isOver = true
            return
        }
        if message.payload == nil, state.version == .three {
            return respond(&output) {
                $0.appendPushHeader(2, state.version)
                $0.appendBulk("invalidate")
                $0.appendNull(state.version)
            }
        }
        let mark = Subscriptions.shardMark
        let isOfShard = message.channel.starts(with: mark)
        respond(&output) {
            $0.appendPushHeader(message.pattern == nil ? 3 : 4, state.version)
            $0.appendBulk(
                isOfShard ? "smessage" : message.pattern == nil ? "message" : "pmessage")
            if let pattern = message.pattern { $0.appendBulk(pattern) }
            $0.appendBulk(Array(message.channel.dropFirst(isOfShard ? mark.count : 0)))
            if let payload = message.payload {
                $0.appendBulk(payload)
            } else {
                $0.appendNullArray(state.version)
            }
        }
    }

    /// Sends a line of MONITOR output. The line is dropped if the client's output buffer is full.
    package func deliver(line: [UInt8], output: inout IOBuffer) {
        guard output.count < Self.pauseOutput else { return }
        respond(&output) { $0.append(line) }
    }

    /// Writes the replies of completed commands in order, stopping at the first command that is
    /// still waiting.
    func flush(_ output: inout IOBuffer, node: inout Node) {
        while let count = queue.oldest() {
            if queue[0].isSilent {
                var nowhere = IOBuffer()
                guard reply(count, to: &nowhere, node: &node) else { return }
            } else {
                guard reply(count, to: &output, node: &node) else { return }
            }
            if let command = queue[count - 1].command {
                log.answered(command, for: self, now: lastAnswer)
            }
            queue.remove(count)
        }
        if queue.isEmpty { standingAlone = nil }
        let count = queue.begunOnly
        guard count > 0, asking != nil,
            take(count, isAll: false, to: &output, node: &node)
        else { return }
        queue.remove(count)
    }

    /// Writes the reply to the oldest command, which has `count` parts. Returns false if the reply
    /// was aborted.
    private func reply(_ count: Int, to output: inout IOBuffer, node: inout Node) -> Bool {
        if count == 1, tally.parts == 0 {
            append(queue[0], to: &output)
        } else {
            guard take(count, isAll: true, to: &output, node: &node) else { return false }
            tally = Tally()
        }
        return true
    }

    var encoder: ReplyEncoder { ReplyEncoder(now: lastMoment, database: state.database) }

    /// Writes the reply to a single-part command and updates the connection state that depends on
    /// it.
    private func append(_ part: ReplyQueue.Part, to output: inout IOBuffer) {
        switch part.form {
        case .grep(let grep): grepBytes -= grep.size
        case .watched: noteWatched(1)
        default: break
        }
        encoder.append(part, to: &output)
    }

    /// Processes the oldest `count` parts of a multi-key command. MGET values are written even
    /// before the command is complete. Returns false if a key failed after part of the reply was
    /// written.
    private func take(
        _ count: Int, isAll: Bool, to output: inout IOBuffer, node: inout Node
    ) -> Bool {
        let hasBegun = tally.parts > 0 && tally.failure == nil
        for place in 0..<count { tally.add(queue[place].answer) }
        guard case .values = queue[0].form else {
            if case .watched = queue[0].form { noteWatched(count) }
            if isAll { finish(&output) }
            return true
        }
        if let failure = tally.failure {
            if hasBegun {
                breakOff(failure, node: &node)
            } else if isAll {
                finish(&output)
            }
            return !hasBegun
        }
        if !hasBegun { output.appendArrayHeader(isAll ? count : asking?.parts ?? count) }
        for place in 0..<count {
            guard case .response(.entry(let entry)) = queue[place].answer else { continue }
            encoder.appendText(entry, queue[place].version, to: &output)
        }
        return true
    }

    private func noteWatched(_ count: Int) {
        for place in 0..<count {
            if case .response(.operated(_, let version)) = queue[place].answer {
                state.watched?.versions.append(version)
            }
        }
    }

    private func finish(_ output: inout IOBuffer) {
        if let error = tally.error { return output.appendError(error) }
        switch queue[0].form {
        case .ok, .watched: return output.appendOK()
        default: break
        }
        output.appendInteger(tally.existed)
    }

    /// Closes the connection after a failure in a partly written reply. RESP has no other way to
    /// signal the error.
    private func breakOff(_ failure: Failure, node: inout Node) {
        node.context.warn(
            "reply-aborted", ["address": .text(address), "reason": .text(failure.message)])
        asking = nil
        isOver = true
        queue.removeAll()
    }
}
