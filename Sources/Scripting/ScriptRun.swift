import CLua
import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine

/// One run of a Lua script on one key (docs/decisions/0034). It sees the value that the key holds,
/// and changes it as its commands say: the same function of the same value every time.
final class ScriptRun {
    /// A script takes some tenths of a second at most, for nothing else is done meanwhile.
    private static let mostSteps: Int32 = 20_000_000
    private static let mostMemory = 32 << 20
    /// How deep tables may lie in one another in an answer.
    private static let deepest = 7
    private static let mostElements = 1 << 20

    private var space: Workspace
    /// Elements that the answer has so far: tables may hold one another.
    private var elements = 0
    /// Goes on although some keys were not read; nil when it must begin anew for each.
    private let assume: ScriptAssumption?

    private init(_ space: Workspace, _ assume: ScriptAssumption?) {
        self.space = space
        self.assume = assume
    }

    /// Runs the script with `KEYS` and `ARGV` as given. When it fails nothing is changed.
    static func run(
        _ text: [UInt8], keys: [[UInt8]], arguments: ArraySlice<[UInt8]>,
        in space: inout Workspace, assuming assume: ScriptAssumption? = nil
    ) -> OperationReply {
        let run = ScriptRun(space, assume)
        let reply = run.run(text, keys, arguments)
        guard run.space.need == nil else {
            space = run.space
            return reply
        }
        if case .error = reply { return reply }
        space = run.space
        return reply
    }

    private func run(
        _ text: [UInt8], _ keys: [[UInt8]], _ arguments: ArraySlice<[UInt8]>
    ) -> OperationReply {
        let itself = Unmanaged.passUnretained(self).toOpaque()
        let opened = grepvine_lua_open(
            Self.mostMemory, Self.mostSteps,
            { itself, state, count in
                let run = Unmanaged<ScriptRun>.fromOpaque(itself!).takeUnretainedValue()
                return run.call(state!, count)
            }, itself)
        guard let lua = opened else { return .error("OOM no memory for a script") }
        defer { grepvine_lua_close(lua) }
        let state = grepvine_lua_state(lua)!
        pushVersion(state)
        push(keys[...], "KEYS", state)
        push(arguments, "ARGV", state)
        let failed = text.withUnsafeBytes { bytes in
            grepvine_lua_run(
                lua, bytes.baseAddress?.assumingMemoryBound(to: CChar.self), text.count)
        }
        guard failed == 0 else {
            let isTable = lua_type(state, -1) == LUA_TTABLE
            let own = isTable ? field("err", of: lua_gettop(state), state) : nil
            return .error(Self.withCode(own.map { Array($0.utf8) } ?? string(-1, state)))
        }
        return reply(-1, state, depth: 0)
    }

    /// Errors of commands begin with a code in capitals, those of Lua do not.
    private static func withCode(_ text: [UInt8]) -> String {
        let code = text.prefix { (65...90).contains($0) }
        let hasCode = code.count > 2 && text.dropFirst(code.count).first == UInt8(ascii: " ")
        return (hasCode ? "" : "ERR ") + String(decoding: text, as: UTF8.self)
    }

    /// What is wrong with a text that is no script; nil when it is one.
    static func fault(in text: [UInt8]) -> String? {
        let never: grepvine_lua_call = { _, _, _ in 0 }
        guard let lua = grepvine_lua_open(mostMemory, mostSteps, never, nil) else {
            return "OOM no memory for a script"
        }
        defer { grepvine_lua_close(lua) }
        let failed = text.withUnsafeBytes { bytes in
            grepvine_lua_check(
                lua, bytes.baseAddress?.assumingMemoryBound(to: CChar.self), text.count)
        }
        guard failed != 0, let error = lua_tolstring(grepvine_lua_state(lua), -1, nil) else {
            return nil
        }
        return "ERR Error compiling script (new function): \(String(cString: error))"
    }

    /// `redis.REDIS_VERSION`, and the same as a number with a byte for each part.
    private func pushVersion(_ state: OpaquePointer) {
        let text = ServerIdentity.redisVersion
        let number = text.split(separator: ".").reduce(0) { $0 << 8 | (Int($1) ?? 0) }
        lua_getfield(state, LUA_GLOBALSINDEX, "redis")
        push(Array(text.utf8), state)
        lua_setfield(state, -2, "REDIS_VERSION")
        lua_pushnumber(state, Double(number))
        lua_setfield(state, -2, "REDIS_VERSION_NUM")
        lua_settop(state, -2)
    }

    /// A global list of strings.
    private func push(_ strings: ArraySlice<[UInt8]>, _ name: String, _ state: OpaquePointer) {
        lua_createtable(state, Int32(clamping: strings.count), 0)
        for (index, string) in strings.enumerated() {
            push(string, state)
            lua_rawseti(state, -2, Int32(clamping: index + 1))
        }
        lua_setfield(state, LUA_GLOBALSINDEX, name)
    }

    func push(_ string: [UInt8], _ state: OpaquePointer) {
        string.withUnsafeBytes { bytes in
            lua_pushlstring(
                state, bytes.baseAddress?.assumingMemoryBound(to: CChar.self), string.count)
        }
    }

    func string(_ index: Int32, _ state: OpaquePointer) -> [UInt8] {
        var length = 0
        guard let start = lua_tolstring(state, index, &length) else { return [] }
        return Array(UnsafeRawBufferPointer(start: start, count: length))
    }

    /// One command of the script.
    private func call(_ state: OpaquePointer, _ count: Int32) -> Int32 {
        if lua_type(state, 1) == LUA_TSTRING, string(1, state).first == UInt8(ascii: " ") {
            return library(state, count)
        }
        let command = (1...count).map { string($0, state) }
        var reply = space.performInScript(command)
        while let assume, case .keys(let keys)? = space.need {
            assume(keys, &space)
            reply = space.performInScript(command)
        }
        if case .error(let text) = reply {
            push(Array(text.utf8), state)
            return 1
        }
        push(reply, state)
        return 0
    }

    /// A reply as Lua sees it: null is false, a status is a table.
    private func push(_ reply: OperationReply, _ state: OpaquePointer) {
        switch reply {
        case .null: lua_pushboolean(state, 0)
        case .integer(let number): lua_pushnumber(state, Double(number))
        case .bytes(let bytes): push(bytes, state)
        case .ok: push("OK", named: "ok", state)
        case .status(let text): push(text, named: "ok", state)
        case .error(let text): push(text, named: "err", state)
        case .double(let number): push(Array(number.shortest.utf8), state)
        case .streams(let replies):
            push(
                .array(
                    stride(from: 0, to: replies.count, by: 2).map {
                        .array([replies[$0], replies[$0 + 1]])
                    }), state)
        case .array, .map, .pairs, .set:
            lua_createtable(state, Int32(clamping: reply.elements.count), 0)
            for (index, reply) in reply.elements.enumerated() {
                push(reply, state)
                lua_rawseti(state, -2, Int32(clamping: index + 1))
            }
        }
    }

    private func push(_ text: String, named name: String, _ state: OpaquePointer) {
        lua_createtable(state, 0, 1)
        push(Array(text.utf8), state)
        lua_setfield(state, -2, name)
    }

    /// What Lua gives back as a reply: numbers lose their fraction, lists end at the first nil.
    private func reply(_ index: Int32, _ state: OpaquePointer, depth: Int) -> OperationReply {
        switch lua_type(state, index) {
        case LUA_TNUMBER:
            let number = lua_tonumber(state, index)
            return .integer(Int64(exactly: number.rounded(.towardZero)) ?? .min)
        case LUA_TSTRING: return .bytes(string(index, state))
        case LUA_TBOOLEAN: return lua_toboolean(state, index) == 1 ? .integer(1) : .null
        case LUA_TTABLE:
            guard depth < Self.deepest, elements < Self.mostElements,
                lua_checkstack(state, 4) == 1
            else { return .error("ERR the answer of the script is too long or too deep") }
            return table(index, state, depth: depth)
        default: return .null
        }
    }

    private func table(_ index: Int32, _ state: OpaquePointer, depth: Int) -> OperationReply {
        let table = index < 0 ? lua_gettop(state) + 1 + index : index
        if let text = field("err", of: table, state) { return .error(text) }
        if let text = field("ok", of: table, state) { return text == "OK" ? .ok : .status(text) }
        var replies: [OperationReply] = []
        while true {
            lua_rawgeti(state, table, Int32(clamping: replies.count + 1))
            defer { lua_settop(state, -2) }
            if lua_type(state, -1) == LUA_TNIL { return .array(replies) }
            elements += 1
            replies.append(reply(-1, state, depth: depth + 1))
        }
    }

    private func field(_ name: String, of table: Int32, _ state: OpaquePointer) -> String? {
        push(Array(name.utf8), state)
        lua_rawget(state, table)
        defer { lua_settop(state, -2) }
        guard lua_type(state, -1) == LUA_TSTRING else { return nil }
        return String(decoding: string(-1, state), as: UTF8.self)
    }
}
