import GrepvineDataTypes
import GrepvineDistCore

/// A client's operation on the explorer's two keys, with its meaning on a single Redis server.
///
/// Each call has a number, which it writes as a value or as an expiry. A value therefore shows
/// which calls have produced it.
struct ClientOperation: Hashable, CustomStringConvertible {
    enum Kind: String, CaseIterable {
        case get, set, delete, expire, persist
        /// A SET that keeps the key's expiry.
        case keep
        /// APPEND, RPUSH and BLPOP.
        case append, push, pop
        /// MULTI blocks that read both keys, set both keys, or read the key and append to the
        /// other one.
        case mget, mset, multi
        /// WATCH and GET of the key, then a MULTI block that sets the other one.
        case watch
        /// BLPOP without a timeout: of the key, or of the key and then the other one.
        case wait, waitAny
        /// A pipeline of two transactions: APPEND, and a block as in `multi`.
        case pipeline
        /// A pipeline of plain writes and atomic commands on the key, each of which is a call.
        case burst

        var isWait: Bool { self == .wait || self == .waitAny }

        var hasLevel: Bool { [.get, .set, .delete, .expire, .persist, .keep].contains(self) }
    }

    static let keys: [GrepvineKey] = ["x", "y"]

    var kind: Kind
    /// The index in `keys`.
    var key: Int
    var node: Int
    var level = GrepvineConsistency.quorum

    /// The calls that the client sends on one connection without waiting for a reply.
    var calls: [ClientOperation] {
        guard kind == .burst else { return [self] }
        return [Kind.append, .set, .append, .delete, .append].map {
            ClientOperation(kind: $0, key: key, node: node)
        }
    }

    var description: String { "n\(node) \(kind) \(Self.keys[key])\(level == .all ? " all" : "")" }
}

/// The contents of a key in the model.
struct ModelValue: Hashable, CustomStringConvertible {
    /// The letters of a string or the elements of a list; empty if the key has no value.
    var letters: [UInt8] = []
    var isList = false
    var expiry: GrepvineTime?

    var exists: Bool { !letters.isEmpty }

    var description: String {
        let text = String(decoding: letters, as: UTF8.self)
        let number = expiry.map { " expiring at \($0.milliseconds % 1000)" } ?? ""
        return !exists ? "nothing" : (isList ? "[\(text)]" : "\"\(text)\"") + number
    }
}

extension ModelValue {
    init(_ bytes: some Sequence<UInt8>, _ type: GrepvineContentType, expiry: GrepvineTime?) {
        let letters = bytes.filter { Character(Unicode.Scalar($0)).isLetter }
        self.init(letters: letters, isList: type == .list, expiry: expiry)
    }
}

/// The reply to a successful operation.
enum ModelReply: Hashable {
    case done
    case value(ModelValue)
    case existed(Bool)
    case redis(CommandReply)
}

extension ClientOperation {
    /// A request in the form in which a front end passes it to the node.
    enum Input {
        /// A request, and its form as an atomic command if the node may run that instead.
        case request(Request, AtomicCommand? = nil)
        case transaction(Transaction)
    }

    private static let alphabet = Array("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ".utf8)
    private static let wrongType = CommandReply.error("WRONGTYPE")

    /// Parses the words of `description` after the node.
    init?(_ words: [String], at node: Int) {
        guard words.count == 2 || words.dropFirst(2) == ["all"],
            let kind = Kind(rawValue: words[0]),
            let key = Self.keys.firstIndex(of: GrepvineKey(words[1]))
        else { return nil }
        self.init(kind: kind, key: key, node: node, level: words.count == 2 ? .quorum : .all)
    }

    static func letter(_ number: Int) -> [UInt8] { [alphabet[number % alphabet.count]] }

    private static func expiry(_ number: Int) -> GrepvineTime {
        GrepvineTime(milliseconds: Simulator.epoch + 86_400_000 + Int64(number))
    }

    /// Returns the request of a call. For `watch` it is the last one.
    func input(_ number: Int, watched: GrepvineVersion) -> Input {
        let name = Self.keys[key]
        let other = Self.keys[1 - key]
        let letter = Self.letter(number)
        func command(_ name: String, _ arguments: [UInt8]...) -> ArgumentVector {
            ArgumentVector([Array(name.utf8)] + arguments)
        }
        var block: Transaction
        switch kind {
        case .get: return .request(.get(name, level))
        case .set:
            return .request(
                .set(name, value: letter, .bytes, .never, level),
                AtomicCommand(command("set", letter)))
        case .keep: return .request(.set(name, value: letter, .bytes, .keep, level))
        case .delete: return .request(.delete(name, level), AtomicCommand("del"))
        case .expire: return .request(.expire(name, .at(Self.expiry(number)), level))
        case .persist: return .request(.expire(name, .never, level))
        case .append: return .request(.atomic(name, AtomicCommand(command("append", letter))))
        case .push: return .request(.atomic(name, AtomicCommand(command("rpush", letter))))
        case .pop:
            block = Transaction(.command(command("blpop", name.bytes, Array("0.03".utf8))))
            block.blockTimeout = .milliseconds(30)
        case .wait, .waitAny:
            let names = kind == .wait ? [name.bytes] : [name.bytes, other.bytes]
            block = Transaction(
                .command(ArgumentVector([Array("blpop".utf8)] + names + [Array("0".utf8)])))
            block.blockTimeout = .seconds(Int64.max)
        case .pipeline:
            block = Transaction(.command(command("append", name.bytes, letter)))
            let next = [command("get", name.bytes), command("append", other.bytes, letter)]
            block.pipeline = [Transaction(.commands(next))]
        case .burst: preconditionFailure("a burst is sent as its calls")
        case .mget:
            block = Transaction(.commands(Self.keys.map { command("get", $0.bytes) }))
        case .mset:
            block = Transaction(.commands(Self.keys.map { command("set", $0.bytes, letter) }))
        case .multi:
            block = Transaction(
                .commands([command("get", name.bytes), command("append", other.bytes, letter)]))
        case .watch:
            block = Transaction(.commands([command("set", other.bytes, letter)]))
            block.watched = [name: watched]
        }
        return .transaction(block)
    }

    /// Returns what a response says; nil for a failure, an aborted EXEC or a wait that was ended.
    func reply(from response: Response) -> ModelReply? {
        func shortened(_ reply: CommandReply) -> CommandReply {
            switch reply {
            case .error(let text, _) where text.hasPrefix("WRONGTYPE"): Self.wrongType
            case .array(let replies): .array(replies.map(shortened))
            case .packed(let packed): packed.unpacked
            default: reply
            }
        }
        switch response {
        case .entry(let entry):
            let value = entry.map { ModelValue($0.value, $0.contentType, expiry: $0.expiry) }
            return .value(value ?? ModelValue())
        case .written(let receipt):
            return kind == .set || kind == .keep ? .done : .existed(receipt.existed)
        case .atomic(.ok, _) where kind == .set: return .done
        case .atomic(.integer(let count), _) where kind == .delete: return .existed(count == 1)
        case .atomic(let reply, _):
            return reply == .null && kind != .pop ? nil : .redis(shortened(reply))
        default: return nil
        }
    }

    /// Applies a call to the model. Returns nil if it cannot take effect in this state.
    ///
    /// - Parameters:
    ///   - watched: The value that `watch` has read.
    ///   - endsEarly: Whether only the first transaction of a `pipeline` runs.
    func apply(_ number: Int, watched: ModelValue?, endsEarly: Bool, to values: inout [ModelValue])
        -> ModelReply?
    {
        let old = values[key]
        let new = ModelValue(letters: Self.letter(number))
        func get(_ value: ModelValue) -> CommandReply {
            !value.exists ? .null : value.isList ? Self.wrongType : .bytes(value.letters)
        }
        func add(to value: inout ModelValue, isList: Bool) -> CommandReply {
            guard !value.exists || value.isList == isList else { return Self.wrongType }
            value.letters += new.letters
            value.isList = isList
            return .integer(Int64(value.letters.count))
        }
        switch kind {
        case .get: return .value(old)
        case .set, .keep:
            values[key] = ModelValue(letters: new.letters, expiry: kind == .keep ? old.expiry : nil)
            return .done
        case .delete:
            values[key] = ModelValue()
            return .existed(old.exists)
        case .expire, .persist:
            if old.exists { values[key].expiry = kind == .expire ? Self.expiry(number) : nil }
            return .existed(old.exists)
        case .append, .push: return .redis(add(to: &values[key], isList: kind == .push))
        case .pop, .wait, .waitAny:
            let key = kind == .waitAny && !old.exists ? 1 - key : key
            guard values[key].exists else { return kind == .pop ? .redis(.null) : nil }
            guard values[key].isList else { return .redis(Self.wrongType) }
            let first = values[key].letters.removeFirst()
            if !values[key].exists { values[key] = ModelValue() }
            return .redis(.array([.bytes(Self.keys[key].bytes), .bytes([first])]))
        case .pipeline:
            let first = add(to: &values[key], isList: false)
            if endsEarly { return .redis(.array([first])) }
            let second = [get(values[key]), add(to: &values[1 - key], isList: false)]
            return .redis(.array([first, .array(second)]))
        case .burst: return nil
        case .mget: return .redis(.array(values.map(get)))
        case .mset:
            values = [new, new]
            return .redis(.array([.ok, .ok]))
        case .multi: return .redis(.array([get(old), add(to: &values[1 - key], isList: false)]))
        case .watch:
            guard old == watched else { return nil }
            values[1 - key] = new
            return .redis(.array([.ok]))
        }
    }
}
