package import GrepvineDistCore
package import GrepvineEngine
import GrepvineTransport

/// `CLIENT …`: what a connection says about itself, and which others there are.
extension RESPSession {
    func client(_ arguments: Arguments, node: inout Node, output: inout IOBuffer) {
        let word = text(arguments[1]).uppercased()
        switch (word, arguments.count) {
        case ("ID", 2): respond(&output) { $0.appendInteger(Int64(clamping: id)) }
        case ("GETNAME", 2):
            respond(&output) {
                clientName.isEmpty ? $0.appendNull(version) : $0.appendBulk(clientName)
            }
        case ("SETNAME", 3):
            let name = text(arguments[2])
            guard Self.isName(name) else {
                return respond(&output) { $0.appendError(Self.badName("Client names")) }
            }
            clientName = name
            respond(&output) { $0.appendOK() }
        case ("SETINFO", 4): setInfo(arguments, &output)
        case ("INFO", 2): list(ClientFilter(ids: [id]), &node)
        case ("LIST", 2...):
            do throws(RESPArgumentError) {
                list(try ClientFilter(arguments), &node)
            } catch {
                respond(&output) { $0.appendError(error.text) }
            }
        case ("KILL", 3...): kill(arguments, &node, &output)
        case ("GETREDIR", 2):
            let target = node.publishing.subscriptions.trackers[id]
            respond(&output) {
                $0.appendInteger(target.map { $0 == id ? 0 : Int64(clamping: $0) } ?? -1)
            }
        case ("TRACKING", 3...): track(arguments, node: &node, &output)
        case ("TRACKINGINFO", 2): tellTracking(node, &output)
        case ("REPLY", 3): chooseReplies(text(arguments[2]).uppercased(), &output)
        case ("UNBLOCK", 3...4):
            let how = arguments.count == 4 ? text(arguments[3]).uppercased() : "TIMEOUT"
            guard let client = UInt64(text(arguments[2])), ["TIMEOUT", "ERROR"].contains(how)
            else { return respond(&output) { $0.appendError("ERR syntax error") } }
            let isDone = node.unblock(client, withError: how == "ERROR")
            respond(&output) { $0.appendInteger(isDone ? 1 : 0) }
        case ("CACHING", 3): respond(&output) { $0.appendOK() }
        case ("NO-EVICT", 3), ("NO-TOUCH", 3), ("CAPA", 3...):
            respond(&output) { $0.appendOK() }
        case ("HELP", 2):
            help(
                "CLIENT",
                [
                    ("GETNAME", "The name of this connection."), ("ID", "Its id."),
                    ("GETREDIR", "Who is told what to forget instead of it; -1 for nobody."),
                    ("INFO", "What CLIENT LIST says about it."),
                    (
                        "KILL <ip:port> | ID <id> | ADDR <ip:port> | TYPE <type> | SKIPME <yes|no>",
                        "Closes connections."
                    ),
                    ("LIST [TYPE <type>] [ID <id> [<id> ...]]", "The Redis clients of this node."),
                    (
                        "REPLY <ON|OFF|SKIP>",
                        "Whether commands get replies; SKIP is for the next one."
                    ),
                    ("SETINFO <LIB-NAME|LIB-VER> <value>", "Tells which library the client uses."),
                    ("SETNAME <name>", "Gives this connection a name."),
                    (
                        "TRACKING (ON|OFF) [REDIRECT <id>]",
                        "Tells a client that keeps values to forget them, five times a second."
                    ),
                    ("TRACKINGINFO", "Whether it is told so."),
                    (
                        "UNBLOCK <id> [TIMEOUT|ERROR]",
                        "Ends the wait of a client of this node, as in BLPOP."
                    ),
                ], &output)
        default:
            respond(&output) {
                $0.appendError(
                    "ERR unknown subcommand or wrong number of arguments for '\(word)'."
                        + " Try CLIENT HELP.")
            }
        }
    }

    private func chooseReplies(_ word: String, _ output: inout IOBuffer) {
        switch word {
        case "OFF": silence = .allCommands
        case "SKIP":
            if case .allCommands = silence { return }
            silence = .nextCommand(isNew: true)
        case "ON":
            silence = .none
            respond(&output) { $0.appendOK() }
        default: respond(&output) { $0.appendError("ERR syntax error") }
        }
    }

    private func tellTracking(_ node: borrowing Node, _ output: inout IOBuffer) {
        let target = node.publishing.subscriptions.trackers[id]
        respond(&output) {
            $0.appendMapHeader(3, version)
            $0.appendBulk("flags")
            $0.appendSetHeader(1, version)
            $0.appendBulk(target == nil ? "off" : "on")
            $0.appendBulk("redirect")
            $0.appendInteger(target.map { $0 == id ? 0 : Int64(clamping: $0) } ?? -1)
            $0.appendBulk("prefixes")
            $0.appendArrayHeader(0)
        }
    }

    /// Which keys and prefixes it is about makes no difference: all values are to be forgotten.
    private func track(_ arguments: Arguments, node: inout Node, _ output: inout IOBuffer) {
        let words = arguments.map { text($0).uppercased() }
        guard words[2] == "ON" || words[2] == "OFF" else {
            return respond(&output) { $0.appendError("ERR syntax error") }
        }
        var target = id
        if let place = words.firstIndex(of: "REDIRECT") {
            guard place + 1 < words.count, let client = UInt64(words[place + 1]) else {
                return respond(&output) { $0.appendError("ERR syntax error") }
            }
            target = client
        } else if version == .two, words[2] == "ON" {
            return respond(&output) {
                $0.appendError(
                    "ERR CLIENT TRACKING ON without REDIRECT needs RESP3: say HELLO 3 first")
            }
        }
        node.publishing.subscriptions.trackers[id] = words[2] == "ON" ? target : nil
        isTracking = words[2] == "ON" && target == id
        respond(&output) { $0.appendOK() }
    }

    private func setInfo(_ arguments: Arguments, _ output: inout IOBuffer) {
        let attribute = text(arguments[2])
        let value = text(arguments[3])
        guard Self.isName(value) else {
            return respond(&output) { $0.appendError(Self.badName(attribute)) }
        }
        switch attribute.uppercased() {
        case "LIB-NAME": library.name = value
        case "LIB-VER": library.version = value
        default:
            return respond(&output) { $0.appendError("ERR Unrecognized option '\(attribute)'") }
        }
        respond(&output) { $0.appendOK() }
    }

    /// Names stand between blanks in lists.
    static func isName(_ text: String) -> Bool {
        text.utf8.allSatisfy { (0x21...0x7e).contains($0) }
    }

    static func badName(_ what: String) -> String {
        "ERR \(what) cannot contain spaces, newlines or special characters."
    }

    /// Only the runtime knows the other connections.
    private func list(_ filter: ClientFilter, _ node: inout Node) {
        let number = RequestID(session: id, number: queue.next)
        queue.append(.clients, version)
        node.ground.effects.append(.clients(filter, number))
    }

    /// `CLIENT KILL ADDRESS`, which answers OK, or filters, which answer how many there were.
    private func kill(_ arguments: Arguments, _ node: inout Node, _ output: inout IOBuffer) {
        do throws(RESPArgumentError) {
            var filter = ClientFilter(ids: nil)
            if arguments.count == 3 {
                filter.address = text(arguments[2])
            } else {
                filter = try ClientFilter(killing: arguments, by: id)
            }
            let number = RequestID(session: id, number: queue.next)
            queue.append(arguments.count == 3 ? .killed : .operation, version)
            node.ground.effects.append(.disconnect(filter, number))
        } catch {
            respond(&output) { $0.appendError(error.text) }
        }
    }

    /// The line of this connection in CLIENT LIST.
    package func summary(_ subscriptions: Subscriptions, now: Instant) -> String {
        let age = max(0, (now - started).wholeMilliseconds / 1000)
        let idle = max(0, (now - lastMoment.instant).wholeMilliseconds / 1000)
        let counts = [Subscriptions.Kind.channel, .pattern, .shard].map {
            subscriptions.names($0, of: id).count
        }
        let redirection = subscriptions.trackers[id].map { $0 == id ? "0" : "\($0)" } ?? "-1"
        // Some libraries take the fields by their places.
        return "id=\(id) addr=\(address) laddr=\(ownAddress) fd=-1 name=\(clientName) age=\(age)"
            + " idle=\(idle) flags=\(isListening ? "P" : "N") db=\(database) sub=\(counts[0])"
            + " psub=\(counts[1]) ssub=\(counts[2]) multi=\(transaction?.commands.count ?? -1)"
            + " watch=\(watched?.keys.count ?? 0) qbuf=0 qbuf-free=0 argv-mem=0"
            + " multi-mem=\(transaction?.bytes ?? 0) rbs=0 rbp=0 obl=0 oll=\(queue.count) omem=0"
            + " tot-mem=0 events=r cmd=\(RESPCommandSpec.table[latest].name)"
            + " user=default redir=\(redirection) resp=\(version.rawValue)"
            + " lib-name=\(library.name) lib-ver=\(library.version)\n"
    }

    /// `HELP` of a command with subcommands.
    func help(_ command: String, _ lines: [(String, String)], _ output: inout IOBuffer) {
        let lines = lines + [("HELP", "This.")]
        respond(&output) {
            $0.appendArrayHeader(lines.count * 2 + 1)
            $0.appendSimpleString("\(command) <subcommand> [<arg> ...]. Subcommands are:")
            for (name, text) in lines {
                $0.appendSimpleString(name)
                $0.appendSimpleString("    \(text)")
            }
        }
    }
}

extension ClientFilter {
    /// Parses the filters of CLIENT KILL. The asker is left out unless SKIPME is `no`.
    init(
        killing arguments: RESPSession.Arguments, by asker: UInt64
    ) throws(RESPArgumentError) {
        self.init(ids: nil)
        except = asker
        guard arguments.count % 2 == 0 else { throw .syntax }
        for index in stride(from: 2, to: arguments.count, by: 2) {
            let value = String(decoding: arguments[index + 1].prefix(64), as: UTF8.self)
            switch String(decoding: arguments[index].prefix(8), as: UTF8.self).uppercased() {
            case "ID":
                guard let id = UInt64(value), id > 0 else {
                    throw RESPArgumentError(text: "ERR client-id should be greater than 0")
                }
                ids = [id]
            case "ADDR": address = value
            case "TYPE": isNormal = value.lowercased() == "normal"
            case "SKIPME": except = value.lowercased() == "no" ? nil : asker
            default: throw .syntax
            }
        }
    }

    /// Parses CLIENT LIST [TYPE type] [ID id …].
    init(_ arguments: RESPSession.Arguments) throws(RESPArgumentError) {
        self.init(ids: nil)
        var index = 2
        while index < arguments.count {
            let option = String(decoding: arguments[index].prefix(8), as: UTF8.self).uppercased()
            guard index + 1 < arguments.count, ["ID", "TYPE"].contains(option) else {
                throw .syntax
            }
            guard option == "ID" else {
                let type = String(decoding: arguments[index + 1].prefix(16), as: UTF8.self)
                guard
                    ["normal", "master", "replica", "slave", "pubsub"].contains(type.lowercased())
                else { throw RESPArgumentError(text: "ERR Unknown client type '\(type)'") }
                isNormal = type.lowercased() == "normal"
                index += 2
                continue
            }
            ids = []
            index += 1
            while index < arguments.count {
                guard let id = UInt64(String(decoding: arguments[index], as: UTF8.self)), id > 0
                else { throw RESPArgumentError(text: "ERR Invalid client ID") }
                ids?.append(id)
                index += 1
            }
        }
    }

    package func accepts(_ id: UInt64, _ address: String) -> Bool {
        isNormal && ids?.contains(id) ?? true && id != except
            && self.address ?? address == address
    }
}
