import GrepvineDistCore

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore

/// Well-formed Redis commands of all data types on two keys, decoded from arbitrary bytes. Each
/// command takes eight bytes: one selects a template, and the others select its arguments. A change
/// to one byte therefore turns an ordinary number into an extreme one, or one type into another.
struct CommandSequence {
    /// How the commands are sent. Many commands have different code for each way.
    enum Mode: CaseIterable { case direct, transaction, script }

    static let commandSize = 8
    /// A chunk size at which some templates create chunked collections.
    static let chunkSize = 128
    /// A pseudo-command that stores any text with any content type, as an RPC client can.
    static let store = "STORE"
    private static let maxCommands = 24
    private static let templates: [[String]] = groups.flatMap { $0 }

    /// For each template, the bytes that create a value and apply it with ordinary arguments.
    static var ordinaryInputs: [[UInt8]] {
        let choices = [UInt8](repeating: 0, count: commandSize - 1)
        var inputs: [[UInt8]] = []
        for group in groups {
            let create: [UInt8] = [UInt8(inputs.count)] + choices
            for _ in group {
                let apply: [UInt8] = [UInt8(inputs.count)] + choices
                inputs.append(apply == create ? create : create + apply)
            }
        }
        return inputs
    }

    let commands: [[String]]

    init(_ bytes: [UInt8]) {
        let starts = stride(from: 0, to: bytes.count, by: Self.commandSize).prefix(Self.maxCommands)
        // A node runs only tens of inputs a second under a fuzzer. So that mutations soon reach the
        // stored value, a change to any argument also changes the numbers of the first command.
        var sum = 0
        for index in bytes.indices where index % Self.commandSize > 0 { sum += Int(bytes[index]) }
        commands = starts.map { (start: Int) -> [String] in
            Self.command(bytes[start...].prefix(Self.commandSize), shift: start == 0 ? sum : 0)
        }
    }

    private static func command(_ bytes: ArraySlice<UInt8>, shift: Int) -> [String] {
        var choices = bytes.dropFirst()
        var command: [String] = []
        for word in templates[Int(bytes[bytes.startIndex]) % templates.count] {
            let options: [[String]] = word.split(separator: "|").map {
                placeholders[String($0)] ?? [String($0)]
            }
            let isLiteral = options.count == 1 && options[0].count == 1
            let choice: Int = isLiteral ? 0 : Int(choices.popFirst() ?? 0)
            let values = options[choice % options.count]
            let offset: Int = values == integers || values == floats ? shift : 0
            command.append(values[(choice / options.count + offset) % values.count])
        }
        return command
    }

    /// Deletes both keys, sends the commands until one blocks, and returns the output.
    /// `exchange` delivers the messages between nodes.
    func run(on client: TestRedisClient, _ mode: Mode, exchange: () -> Void = {}) -> String {
        var all: [[String]] = [["DEL", "a", "b"]]
        for command in commands {
            if mode == .direct || command[0] == Self.store || command[0] == "EVAL" {
                all.append(command)
            } else if mode == .transaction {
                all += [["MULTI"], command, ["EXEC"]]
            } else {
                all.append(["EVAL", "return redis.pcall(unpack(ARGV))", "0"] + command)
            }
        }
        var output = ""
        for command in all where client.session.isIdle {
            if command[0] == Self.store {
                Self.write(command, to: client.test)
                exchange()
                continue
            }
            output += client.send(TestRedisClient.command(command))
            for _ in 0..<16 where client.unread > 0 || !client.session.isIdle {
                exchange()
                output += client.proceed()
            }
        }
        return output
    }

    private static func write(_ command: [String], to test: TestNode) {
        let text: String = command[3...].joined()
        let type = GrepvineContentType(rawValue: UInt8(command[2]) ?? 0)
        let request = Request.set(
            GrepvineKey(Array(command[1].utf8)), value: Array(text.utf8), type, .never, nil)
        // The Redis connection ignores the reply, because it has no request with this number.
        let id = RequestID(session: 1, number: 1 << 40)
        test.node.handle(.request(request, id, deadline: nil), at: test.now)
    }
}
