import GrepvineDistCore
import GrepvineEngine
import GrepvineTransport

/// Commands about the connection itself.
extension RESPSession {
    /// As in Redis the default user needs no password, and takes any.
    func auth(_ arguments: Arguments, output: inout IOBuffer) {
        let isDefault = arguments.count == 3 && text(arguments[1]) == "default"
        respond(&output) {
            if isDefault {
                $0.appendOK()
            } else {
                $0.appendError(
                    "ERR AUTH <password> called without any password configured for the default"
                        + " user. Are you sure your configuration is correct?")
            }
        }
    }

    func reset(node: inout Node, output: inout IOBuffer) {
        (version, readLevel, writeLevel, clientName) = (.two, nil, nil, "")
        (transaction, watched) = (nil, nil)
        node.publishing.subscriptions.removeAll(of: id)
        log.monitor(id, isOn: false)
        (isListening, isTracking, database, silence) = (false, false, 0, .none)
        respond(&output) { $0.appendSimpleString("RESET") }
    }

    func ping(_ arguments: Arguments, output: inout IOBuffer) {
        if isListening, version == .two, arguments.count < 3 {
            return respond(&output) {
                $0.appendArrayHeader(2)
                $0.appendBulk("pong")
                if arguments.count == 2 { $0.appendBulk(arguments[1]) } else { $0.appendBulk("") }
            }
        }
        respond(&output) {
            switch arguments.count {
            case 1: $0.appendPong()
            case 2: $0.appendBulk(arguments[1])
            default: $0.appendError("ERR wrong number of arguments for 'ping' command")
            }
        }
    }

    func hello(_ arguments: Arguments, _ node: borrowing Node, output: inout IOBuffer) {
        var chosen = version
        if arguments.count > 1 {
            guard let number = UInt8(text(arguments[1])),
                let asked = RESPVersion(rawValue: number)
            else {
                return respond(&output) {
                    $0.appendError("NOPROTO unsupported protocol version")
                }
            }
            chosen = asked
        }
        var index = 2
        var name = clientName
        while index < arguments.count {
            switch text(arguments[index]).uppercased() {
            case "SETNAME" where index + 1 < arguments.count:
                name = text(arguments[index + 1])
                guard Self.isName(name) else {
                    return respond(&output) { $0.appendError(Self.badName("Client names")) }
                }
                index += 2
            case "AUTH"
            where index + 2 < arguments.count && text(arguments[index + 1]) == "default":
                index += 3
            case "AUTH" where index + 2 < arguments.count:
                return respond(&output) {
                    $0.appendError(
                        "WRONGPASS invalid username-password pair or user is disabled.")
                }
            default:
                return respond(&output) {
                    $0.appendError("ERR Syntax error in HELLO option '\(text(arguments[index]))'")
                }
            }
        }
        (version, clientName) = (chosen, name)
        let isCluster = node.ground.configuration.respMode == .cluster
        respond(&output) { greet(isCluster: isCluster, &$0) }
    }

    private func greet(isCluster: Bool, _ output: inout IOBuffer) {
        output.appendMapHeader(7, version)
        let fields = [("server", "redis"), ("version", ServerIdentity.redisVersion)]
        for (name, value) in fields {
            output.appendBulk(name)
            output.appendBulk(value)
        }
        output.appendBulk("proto")
        output.appendInteger(Int(version.rawValue))
        output.appendBulk("id")
        output.appendInteger(Int64(clamping: id))
        output.appendBulk("mode")
        output.appendBulk(isCluster ? "cluster" : "standalone")
        output.appendBulk("role")
        output.appendBulk("master")
        output.appendBulk("modules")
        output.appendArrayHeader(0)
    }

    /// CONSISTENCY, CONSISTENCY LEVEL, CONSISTENCY READ LEVEL, CONSISTENCY WRITE LEVEL.
    func consistency(_ arguments: Arguments, _ node: borrowing Node, output: inout IOBuffer) {
        if arguments.count == 1 {
            let read = readLevel ?? node.ground.configuration.readConsistency
            let write = writeLevel ?? node.ground.configuration.writeConsistency
            return respond(&output) {
                $0.appendMapHeader(2, version)
                $0.appendBulk("read")
                $0.appendBulk(read.rawValue)
                $0.appendBulk("write")
                $0.appendBulk(write.rawValue)
            }
        }
        let target = arguments.count == 3 ? text(arguments[1]).uppercased() : "BOTH"
        guard arguments.count <= 3, let level = Consistency(text(arguments.last!)),
            ["READ", "WRITE", "BOTH"].contains(target)
        else {
            return respond(&output) {
                $0.appendError("ERR CONSISTENCY takes [READ|WRITE] ONE|QUORUM|ALL")
            }
        }
        if target != "WRITE" { readLevel = level }
        if target != "READ" { writeLevel = level }
        respond(&output) { $0.appendOK() }
    }
}
