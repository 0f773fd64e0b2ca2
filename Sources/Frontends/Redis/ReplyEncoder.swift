import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineTransport

/// Encodes the node's responses as RESP replies, in the format that each command requires.
struct ReplyEncoder {
    /// The time that TTLs are relative to.
    let now: Moment
    /// The selected database, whose prefix is removed from key names in replies.
    let database: Int

    func append(_ part: ReplyQueue.Part, to output: inout IOBuffer) {
        switch part.answer {
        case .bytes(let reply): output.append(reply)
        case .text(let text): output.appendVerbatim(text, part.version)
        case .page(let page):
            if case .anyKey = part.form, page.keys.isEmpty {
                output.appendNull(part.version)
            } else {
                append(page, part.form, to: &output)
            }
        case .response(.failure(let failure)):
            output.appendError(ErrorReply.text(for: failure))
        case .response(.entry(let entry)): append(entry, part, to: &output)
        case .response(.written(let receipt)): append(receipt, part.form, to: &output)
        case .response(.operated) where part.form.isWatched:
            output.appendOK()
        case .response(.operated(let count, _)) where part.form.isOfKill:
            if count == .integer(0) {
                output.appendError("ERR No such client")
            } else {
                output.appendOK()
            }
        case .response(.operated(.null, _)) where part.form.isTransaction:
            output.appendNullArray(part.version)
        case .response(.operated(let reply, _)):
            append(Database.translated(reply, from: database), part.version, to: &output)
        case .response(.explanation(let explanation)):
            append(explanation, part.version, to: &output)
        case .response(.hits):
            if case .grep(let grep) = part.form {
                GrepCommands.append(grep, part.version, to: &output)
            }
        case .response, .end, nil: preconditionFailure("cannot encode a reply for \(part)")
        }
    }

    private func append(
        _ entry: Entry?, _ part: ReplyQueue.Part, to output: inout IOBuffer
    ) {
        switch part.form {
        case .reading(let operation, _):
            append(
                result(of: operation, on: entry), missing: operation.missing, part.version,
                to: &output)
        case .values:
            output.appendArrayHeader(1)
            appendText(entry, part.version, to: &output)
        case .existing: output.appendInteger(entry == nil ? 0 : 1)
        case .length where entry?.contentType.isCollection != true:
            output.appendInteger(entry?.value.count ?? 0)
        case .type: output.appendSimpleString(entry?.contentType.redisName ?? "none")
        case .remaining(let milliseconds): append(remaining: entry, milliseconds, &output)
        case .expiryTime(let milliseconds): append(time: entry, milliseconds, &output)
        default: append(entry, part.version, to: &output)
        }
    }

    private func result(of operation: Operation, on entry: Entry?) -> OperationReply {
        var value = entry.map { StoredValue($0.value, $0.contentType, expiry: $0.expiry) }
        return result(of: operation, on: &value)
    }

    func result(of operation: Operation, on value: inout StoredValue?) -> OperationReply {
        operation.apply(
            to: &value,
            Operation.Context(
                now: now.wall, microseconds: now.instant.nanoseconds / 1000 % 1000,
                longestValue: .max))
    }

    private func append(
        _ whole: OperationReply, missing: Operation.Missing, _ version: RESPVersion,
        to output: inout IOBuffer
    ) {
        guard version == .two, missing != .texts else { return append(whole, version, to: &output) }
        if whole == .null { return output.appendNullArray(version) }
        guard case .array(let replies) = whole, missing != .array else {
            return append(whole, version, to: &output)
        }
        output.appendArrayHeader(replies.count)
        for (index, reply) in replies.enumerated() {
            if reply == .null, missing == .arrays || index == replies.count - 1 {
                output.appendNullArray(version)
            } else {
                append(reply, version, to: &output)
            }
        }
    }

    private func append(
        _ whole: OperationReply, _ version: RESPVersion, to output: inout IOBuffer
    ) {
        switch whole {
        case .ok: output.appendOK()
        case .status(let text): output.appendSimpleString(text)
        case .null: output.appendNull(version)
        case .integer(let number): output.appendInteger(number)
        case .bytes(let bytes): output.appendBulk(bytes)
        case .error(let text): output.appendError(text)
        case .double(let number): output.appendDouble(number, version)
        case .array(let replies): output.appendArrayHeader(replies.count)
        case .map(let replies): output.appendMapHeader(replies.count / 2, version)
        case .set(let replies): output.appendSetHeader(replies.count, version)
        case .pairs(let replies):
            output.appendArrayHeader(version == .two ? replies.count : replies.count / 2)
        case .streams(let replies) where version == .two:
            output.appendArrayHeader(replies.count / 2)
        case .streams(let replies): output.appendMapHeader(replies.count / 2, version)
        }
        let isNested =
            switch whole {
            case .pairs: version == .three
            case .streams: version == .two
            default: false
            }
        for (index, reply) in whole.elements.enumerated() {
            if isNested, index % 2 == 0 { output.appendArrayHeader(2) }
            append(reply, version, to: &output)
        }
    }

    private func append(_ receipt: WriteReceipt, _ form: RESPForm, to output: inout IOBuffer) {
        switch form {
        case .ok: output.appendOK()
        // A zero version means that the key had no TTL, so PERSIST wrote nothing.
        case .persisted:
            output.appendInteger(receipt.existed && receipt.version != .zero ? 1 : 0)
        default: output.appendInteger(receipt.existed ? 1 : 0)
        }
    }

    /// Writes one element of an MGET reply. A key that holds a collection yields null instead of an
    /// error.
    func appendText(_ entry: Entry?, _ version: RESPVersion, to output: inout IOBuffer) {
        let isText = entry?.contentType.isCollection != true
        append(isText ? entry : nil, version, to: &output)
    }

    private func append(_ entry: Entry?, _ version: RESPVersion, to output: inout IOBuffer) {
        if entry?.contentType.isCollection == true {
            return output.appendError(ErrorReply.wrongType)
        }
        if let entry { output.appendBulk(entry.value) } else { output.appendNull(version) }
    }

    private func append(
        remaining entry: Entry?, _ milliseconds: Bool, _ output: inout IOBuffer
    ) {
        guard let entry else { return output.appendInteger(-2) }
        guard let expiry = entry.expiry else { return output.appendInteger(-1) }
        let left = max(0, (expiry - now.wall).wholeMilliseconds)
        output.appendInteger(milliseconds ? left : (left + 500) / 1000)
    }

    private func append(time entry: Entry?, _ milliseconds: Bool, _ output: inout IOBuffer) {
        guard let entry else { return output.appendInteger(-2) }
        guard let expiry = entry.expiry else { return output.appendInteger(-1) }
        output.appendInteger(milliseconds ? expiry.milliseconds : expiry.milliseconds / 1000)
    }

    private func append(_ page: KeysPage, _ form: RESPForm, to output: inout IOBuffer) {
        if case .allKeys = form {
            output.appendArrayHeader(page.keys.count)
            for key in page.keys { output.appendBulk(key.bytes) }
            return
        }
        if case .anyKey = form { return output.appendBulk(page.keys[0].bytes) }
        guard case .keys(let filter) = form else {
            return output.appendInteger(Int64(clamping: page.count))
        }
        let names = page.keys.compactMap { filter.name(of: $0.bytes) }
        output.appendArrayHeader(2)
        output.appendBulk(String(page.cursor))
        output.appendArrayHeader(names.count)
        for name in names { output.appendBulk(name) }
    }

    private func append(
        _ explanation: Explanation, _ version: RESPVersion, to output: inout IOBuffer
    ) {
        output.appendMapHeader(5, version)
        output.appendBulk("slot")
        output.appendInteger(Int(explanation.slot.number))
        output.appendBulk("partition")
        output.appendInteger(Int(explanation.partition.number))
        output.appendBulk("epoch")
        output.appendInteger(Int64(clamping: explanation.epoch))
        output.appendBulk("owners")
        output.appendArrayHeader(explanation.owners.count)
        for owner in explanation.owners { output.appendBulk(owner.name) }
        output.appendBulk("route")
        output.appendBulk(explanation.route)
    }
}

extension Operation {
    /// Selects which nulls in a command's reply RESP2 encodes as a null array instead of a null
    /// bulk string.
    enum Missing { case texts, array, arrays, lastArray }

    var missing: Missing {
        switch name {
        case "lpop" where words.count > 1, "rpop" where words.count > 1: .array
        case "zrank" where words.count > 2, "zrevrank" where words.count > 2: .array
        case "geopos": .arrays
        case "xpending" where words.count == 2: .lastArray
        default: .texts
        }
    }
}
