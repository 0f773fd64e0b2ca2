package import GrepvineDistCore
package import GrepvineEngine
package import GrepvineReplication
import GrepvineServices
import GrepvineStorage
package import GrepvineTransport

/// Receives responses and push messages, and writes replies in the order of their commands.
extension RedisConnection {
    /// Writes a reply immediately, or queues it if earlier commands are still waiting.
    func reply(_ output: inout IOBuffer, _ write: (inout IOBuffer) -> Void) {
        guard queue.isEmpty else {
            write(&scratch)
            queue.append(ready: scratch.bytes)
            scratch.removeAll()
            return scratch.shrink(keeping: Connection.readSize)
        }
        let start = output.count
        write(&output)
        countIfError(in: output, at: start)
    }

    /// Handles the node's response to request `number`, then writes every reply that is complete
    /// and next in order.
    package func deliver(
        _ response: Response, _ number: UInt64, node: inout Node, output: inout IOBuffer
    ) {
        var size = 0
        lastActivityTime = node.now
        if ownWrites.hasInFlight { finishOwnWrite(response, number, node: &node) }
        defer { if !deferredPushes.isEmpty { releasePushes(&output) } }
        if let login = pendingLogin, login.number == number {
            return finish(login, response, node: &node, output: &output)
        }
        switch response {
        case .hits(let batch):
            return collect(batch, number, node: &node, output: &output)
        case .entry(let entry?) where entry.contentType.isChunked:
            if retryIfChunked(of: entry, number, node: &node) { return }
        case .entry, .atomic: size = response.valueBytes
        case .failure:
            pendingCommand?.recordFailure(number)
            if keyCollectors.removeValue(forKey: number) != nil {
                node.context.budget.release(MemoryHolder(.listings, session: id, number: number))
            }
        default: break
        }
        if continueScript(response, number, node: &node) { return }
        if databaseFlush?.number == number { return continueFlush(after: response, node: &node) }
        if !transactions.isEmpty {
            transactions[number] = nil
            if finishExec(response, number, node: &node, output: &output) { return }
        }
        guard queue.receive(.response(response), size: size, number) else { return }
        flush(&output, node: &node)
    }

    package func deliver(
        _ page: KeyspaceQueryResult, _ number: UInt64, node: inout Node, output: inout IOBuffer
    ) {
        if databaseFlush?.number == number { return continueFlush(with: page, node: &node) }
        var page = page
        if collect(&page, number, node: &node) { return }
        let size = page.keys.reduce(0) { $0 + $1.bytes.count }
        let isTooLong = page.count == KeyspaceQueryResult.rejected.count
        let result: ReplyQueue.PartResult =
            isTooLong ? .response(.failure(KeyCollector.replyTooLarge)) : .page(page)
        guard queue.receive(result, size: size, number) else { return }
        flush(&output, node: &node)
    }

    private static let written = Response.written(WriteReceipt(version: .zero, acks: 0, owners: 0))

    /// Handles the result of a fast-path read or SET. If the command is the oldest one, as it
    /// usually is, the reply is written directly.
    package func deliver(
        _ reply: FastPathReplies.Reply, of replies: borrowing FastPathReplies, node: inout Node,
        output: inout IOBuffer
    ) {
        lastActivityTime = node.now
        var record: RecordView?
        if case .value(let start) = reply.kind { record = replies.record(at: start) }
        guard multiKeyResult.parts == 0,
            let (format, version, command) = queue.removeIfOldest(reply.number)
        else {
            let isReceived =
                if case .ok = reply.kind {
                    queue.receive(.response(Self.written), reply.number)
                } else {
                    queue.receive(record: record, reply.number)
                }
            if isReceived, queue.isReady { flush(&output, node: &node) }
            return
        }
        let start = output.count
        switch format {
        case .ok: output.appendOK()
        case .get: ReplyEncoder.appendString(record.map(FetchedValue.init), version, to: &output)
        default: encoder.append(record.map(FetchedValue.init), format, version, to: &output)
        }
        countIfError(in: output, at: start)
        if let command { recordReply(command) }
        endSpans()
        if queue.isReady || pendingCommand != nil || barrierRequest != nil {
            flush(&output, node: &node)
        }
    }

    package func deliver(
        _ text: String, _ number: UInt64, node: inout Node, output: inout IOBuffer
    ) {
        guard queue.receive(.text(text), size: text.utf8.count, number) else { return }
        flush(&output, node: &node)
    }

    /// A subscriber is disconnected when its output buffer reaches this many bytes, as in Redis.
    private static let maxPubSubOutput = 32 << 20

    /// Returns whether the output has room for a push message, and closes the connection if not.
    func hasRoomForPush(_ output: borrowing IOBuffer) -> Bool {
        guard output.count + queue.bytes + deferredPushes.count >= Self.maxPubSubOutput else {
            return true
        }
        isClosing = true
        return false
    }

    /// Sends a push message after the replies to all earlier commands, including a command whose
    /// requests have been submitted only in part.
    ///
    /// - Parameter waitsForExec: Whether the message must also follow the reply to a running EXEC.
    func push(_ output: inout IOBuffer, waitsForExec: Bool, _ write: (inout IOBuffer) -> Void) {
        guard isInsideReply || waitsForExec && isExecRunning else { return reply(&output, write) }
        var message = IOBuffer()
        write(&message)
        deferredPushes += message.bytes
    }

    /// Sends the deferred push messages, unless they must still wait.
    func releasePushes(_ output: inout IOBuffer) {
        guard !isInsideReply, !isExecRunning else { return }
        let messages = deferredPushes
        deferredPushes = []
        reply(&output) { $0.append(messages) }
    }

    private var isInsideReply: Bool { pendingCommand?.sentCount ?? 0 > 0 }

    private var isExecRunning: Bool { barrierRequest.flatMap { queue.pendingExec($0) } != nil }

    /// Sends a Pub/Sub message, after the replies to all earlier commands.
    package func deliver(
        _ message: PublishedMessage, _ payloads: SharedPayloads, output: inout IOBuffer
    ) {
        guard mayReceive(message), hasRoomForPush(output) else { return }
        let prefix = Subscriptions.shardPrefix
        let isShardChannel = message.channel.starts(with: prefix)
        func appendHeader(to buffer: inout IOBuffer) {
            buffer.appendPushHeader(message.pattern == nil ? 3 : 4, state.version)
            buffer.appendBulk(
                isShardChannel ? "smessage" : message.pattern == nil ? "message" : "pmessage")
            if let pattern = message.pattern { buffer.appendBulk(pattern) }
            buffer.appendBulk(
                isShardChannel ? Array(message.channel.dropFirst(prefix.count)) : message.channel)
        }
        let size = message.payload.count
        guard size >= ReplyQueue.minSharedSize, !isInsideReply,
            !queue.isEmpty || output.count + size > ReplyQueue.sharedWindow
        else {
            return push(&output, waitsForExec: false) {
                appendHeader(to: &$0)
                $0.appendBulk(message.payload)
            }
        }
        reply(&output) {
            appendHeader(to: &$0)
            $0.append(text: "$\(size)\r\n")
        }
        queue.append(shared: payloads.share(message.payload))
    }

    /// Sends a line of MONITOR output. The line is dropped if the client's output buffer is full.
    package func deliver(line: [UInt8], output: inout IOBuffer) {
        guard output.count + queue.bytes < IOBuffer.outputHighWaterMark else { return }
        reply(&output) { $0.append(line) }
    }

    /// Writes the replies of completed commands in order, stopping at the first command that is
    /// still waiting.
    func flush(_ output: inout IOBuffer, node: inout Node) {
        while queue.sharedBytes == 0 || queue.writeSharedPayload(to: &output),
            let count = queue.oldestCompletePartCount()
        {
            if queue[0].isSuppressed {
                var discarded = IOBuffer()
                guard writeReply(count, to: &discarded, node: &node) else { return }
            } else {
                guard writeReply(count, to: &output, node: &node) else { return }
            }
            if let command = queue[count - 1].command { recordReply(command) }
            queue.remove(count)
            endSpans()
            if ownWrites.hasFinished { appendOwnInvalidations(to: &output) }
        }
        if queue.isEmpty { barrierRequest = nil }
        let count = queue.partialPartCount
        guard count > 0, pendingCommand != nil,
            consumeParts(count, isComplete: false, to: &output, node: &node)
        else { return }
        queue.remove(count)
    }

    /// Writes the reply to the oldest command from the results of its `count` queued requests.
    /// Returns false if a failure aborted a partly written reply.
    private func writeReply(_ count: Int, to output: inout IOBuffer, node: inout Node) -> Bool {
        let start = output.count
        if count == 1, multiKeyResult.parts == 0 {
            if case .fetched = queue[0].result {
                queue.withValue(at: 0) {
                    encoder.append($0, queue[0].format, queue[0].version, to: &output)
                }
            } else {
                append(queue[0], to: &output)
            }
        } else {
            guard consumeParts(count, isComplete: true, to: &output, node: &node) else {
                return false
            }
            multiKeyResult = MultiKeyResult()
        }
        countIfError(in: output, at: start, parts: count)
        return true
    }

    var encoder: ReplyEncoder {
        ReplyEncoder(now: lastInputTime, database: state.database, maxReplySize: maxReplySize)
    }

    /// Writes the reply to a command that made a single request, and updates the connection state
    /// that depends on it.
    private func append(_ part: ReplyQueue.Part, to output: inout IOBuffer) {
        switch part.format {
        case .grep(let grep): grepBytes -= grep.size
        case .watch: recordWatchedVersions(1)
        case .channels(let rule):
            guard case .response(.atomic(let names, let version)) = part.result else { break }
            var visible = part
            visible.result = .response(.atomic(visibleChannels(in: names, rule), version))
            return encoder.append(visible, to: &output)
        default: break
        }
        encoder.append(part, to: &output)
    }

    /// Processes the oldest `count` per-key results of a multi-key command. MGET values are written
    /// even before the command is complete. Returns false if a key failed after part of the reply
    /// was written.
    private func consumeParts(
        _ count: Int, isComplete: Bool, to output: inout IOBuffer, node: inout Node
    ) -> Bool {
        let hasSentHeader = multiKeyResult.parts > 0 && multiKeyResult.failure == nil
        for position in 0..<count { multiKeyResult.add(queue[position].result) }
        guard case .values = queue[0].format else {
            if case .watch = queue[0].format { recordWatchedVersions(count) }
            if isComplete { writeCombinedReply(&output) }
            return true
        }
        if let failure = multiKeyResult.failure {
            if hasSentHeader {
                abortReply(failure, node: &node)
            } else if isComplete {
                writeCombinedReply(&output)
            }
            return !hasSentHeader
        }
        if !hasSentHeader {
            output.appendArrayHeader(isComplete ? count : pendingCommand?.requestCount ?? count)
        }
        let version = queue[0].version
        for position in 0..<count {
            queue.withValue(at: position) {
                ReplyEncoder.appendStringValue($0, version, to: &output)
            }
        }
        return true
    }

    private func recordWatchedVersions(_ count: Int) {
        for position in 0..<count {
            if case .response(.atomic(_, let version)) = queue[position].result {
                state.watched?.versions.append(version)
            }
        }
    }

    private func writeCombinedReply(_ output: inout IOBuffer) {
        if let error = multiKeyResult.error { return output.appendError(error) }
        switch queue[0].format {
        case .ok, .watch: return output.appendOK()
        default: break
        }
        output.appendInteger(multiKeyResult.existed)
    }

    /// Closes the connection after a failure in a partly written reply. RESP has no other way to
    /// signal the error.
    private func abortReply(_ failure: Failure, node: inout Node) {
        node.context.warn(
            "reply-aborted", ["address": .text(address), "reason": .text(failure.message)])
        pendingCommand = nil
        isClosing = true
        queue.removeAll()
    }
}
