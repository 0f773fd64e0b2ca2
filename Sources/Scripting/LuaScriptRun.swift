import CLua
import GrepvineDataTypes
import GrepvineDistCore
import GrepvineTransport

/// One execution of a Lua script (docs/design/data-types.md). The script's commands read and change
/// a `TransactionContext`, not the store, so the script can be rerun.
final class LuaScriptRun {
    private static let maxReplyDepth = 7
    private static let maxReplyElements = 1 << 20

    private let maxReplyBytes: Int
    /// The caller's transaction, which outlives the run.
    private let transaction: UnsafeMutablePointer<TransactionContext>
    /// Number of elements converted for the reply so far. Shared or cyclic tables could otherwise
    /// make the reply arbitrarily large.
    private var replyElements = 0
    /// Total length of the reply's strings so far. A reply can refer to one string many times.
    private var replyBytes = 0
    /// Whether the script has called `redis.setresp(3)`.
    private var usesRESP3 = false
    /// Whether the script ran to its end without raising an error.
    private(set) var hasReturned = false

    init(_ transaction: UnsafeMutablePointer<TransactionContext>) {
        self.transaction = transaction
        maxReplyBytes = min(
            transaction.pointee.context.maxReplySize, transaction.pointee.meter.allowance)
    }

    /// Counts work. Returns false if the run will be discarded, and so need not continue.
    func spend(_ steps: Int) -> Bool {
        transaction.pointee.meter.spend(steps) && !transaction.pointee.isIncomplete
    }

    /// Runs the function on top of the stack with the given `KEYS` and `ARGV`.
    func execute(
        in lua: OpaquePointer, _ state: OpaquePointer, keys: Slice<ArgumentVector>,
        arguments: Slice<ArgumentVector>
    ) -> CommandReply {
        push(strings: keys, state)
        push(strings: arguments, state)
        guard grepvine_lua_run(lua) == 0 else { return errorReply(state) }
        let reply = reply(-1, state, depth: 0)
        guard replyBytes <= maxReplyBytes else {
            let limit = transaction.pointee.context.maxReplySize
            if replyBytes <= limit { transaction.pointee.meter.exceed(.allowance) }
            return .error(
                "ERR script reply exceeds the limit of \(limit) bytes; nothing was written")
        }
        hasReturned = true
        return reply
    }

    /// Converts the error on top of the stack.
    func errorReply(_ state: OpaquePointer) -> CommandReply {
        let isTable = lua_type(state, -1) == LUA_TTABLE
        let scriptError = isTable ? field("err", of: lua_gettop(state), state) : nil
        return .error(Self.withErrorPrefix(scriptError.map { Array($0.utf8) } ?? string(-1, state)))
    }

    /// Prepends `ERR` unless the message already starts with an upper-case error prefix. Command
    /// errors have one; Lua's own errors do not.
    private static func withErrorPrefix(_ text: [UInt8]) -> String {
        let code = text.prefix { (65...90).contains($0) }
        let hasCode = code.count > 2 && text.dropFirst(code.count).first == UInt8(ascii: " ")
        return (hasCode ? "" : "ERR ") + String(decoding: text, as: UTF8.self)
    }

    private func push(strings: Slice<ArgumentVector>, _ state: OpaquePointer) {
        lua_createtable(state, Int32(clamping: strings.count), 0)
        for (index, string) in strings.enumerated() {
            push(string, state)
            lua_rawseti(state, -2, Int32(clamping: index + 1))
        }
    }

    private func push(_ string: [UInt8], _ state: OpaquePointer) { push(string[...], state) }

    private func push(_ string: ArraySlice<UInt8>, _ state: OpaquePointer) {
        string.withUnsafeBytes { bytes in
            lua_pushlstring(
                state, bytes.baseAddress?.assumingMemoryBound(to: CChar.self), string.count)
        }
    }

    func string(_ index: Int32, _ state: OpaquePointer) -> [UInt8] { Array(bytes(index, state)) }

    /// Returns the bytes of a string, which are valid while it is on the stack.
    private func bytes(_ index: Int32, _ state: OpaquePointer) -> UnsafeRawBufferPointer {
        var length = 0
        let start = lua_tolstring(state, index, &length)
        return UnsafeRawBufferPointer(start: start, count: start == nil ? 0 : length)
    }

    /// Executes one `redis.call` or library call and pushes its result. Returns 1 if that is an
    /// error message, otherwise 0.
    func call(_ state: OpaquePointer, _ count: Int32) -> Int32 {
        if lua_type(state, 1) == LUA_TSTRING, lua_tolstring(state, 1, nil).pointee == 0x20 {
            return callLibrary(state, count)
        }
        let size = (1...count).reduce(0) {
            $0 + (lua_type(state, $1) == LUA_TNUMBER ? 24 : lua_objlen(state, $1))
        }
        var command = CommandBuffer(count: Int(count), size: size)
        for index in 1...count {
            if lua_type(state, index) == LUA_TNUMBER {
                var number = Self.argument(lua_tonumber(state, index))
                number.withUTF8 { command.append(UnsafeRawBufferPointer($0)) }
            } else {
                command.append(bytes(index, state))
            }
        }
        var reply = transaction.pointee.performInScript(command.last)
        if reply.size > LuaEngine.maxMemory {
            reply = .error("ERR script exceeded the memory limit")
        }
        if case .error(let text, _) = reply {
            push(Array(text.utf8), state)
            return 1
        }
        push(reply, state)
        return 0
    }

    /// Formats a number as Valkey passes it to a command: with the fewest digits that round-trip.
    /// Lua's own conversion would keep only 14 digits.
    private static func argument(_ number: Double) -> String {
        if number.isNaN { return number.sign == .minus ? "-nan" : "nan" }
        guard number.magnitude > 0x1p62 else {
            return Int64(exactly: number).map { String($0) } ?? number.shortestText
        }
        // A larger integer gets an exponent only if it ends in at least eight zeros.
        let digits = number.decimalText
        return digits.hasSuffix("00000000") ? number.shortestText : digits
    }

    /// Pushes a reply using Redis's RESP2-to-Lua conversion: null becomes false and a status
    /// becomes a table. After `redis.setresp(3)`, the RESP3 types are converted differently.
    private func push(_ reply: CommandReply, _ state: OpaquePointer) {
        if usesRESP3, pushRESP3(reply, state) { return }
        switch reply {
        case .packed(let packed): push(packed.unpacked, state)
        case .null: lua_pushboolean(state, 0)
        case .integer(let number): lua_pushnumber(state, Double(number))
        case .bytes(let bytes): push(bytes, state)
        case .ok: push("OK", named: "ok", state)
        case .status(let text): push(text, named: "ok", state)
        case .error(let text, _): push(text, named: "err", state)
        case .double(let number): push(Array(number.shortestText.utf8), state)
        case .byProtocol(let resp2, let resp3): push(usesRESP3 ? resp3 : resp2, state)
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

    /// Pushes a reply whose type differs in RESP3. Returns false for any other reply.
    private func pushRESP3(_ reply: CommandReply, _ state: OpaquePointer) -> Bool {
        if case .packed = reply { return false }
        let elements = reply.elements
        let pairs = stride(from: 1, to: elements.count, by: 2).lazy.map {
            (elements[$0 - 1], elements[$0])
        }
        switch reply {
        case .null: lua_pushnil(state)
        case .pairs: push(.array(pairs.map { .array([$0, $1]) }), state)
        case .double(let number):
            lua_createtable(state, 0, 1)
            lua_pushnumber(state, number)
            lua_setfield(state, -2, "double")
        case .map, .streams: pushTable(named: "map", pairs.map { ($0, $1) }, state)
        case .set: pushTable(named: "set", elements.map { ($0, nil) }, state)
        default: return false
        }
        return true
    }

    /// Pushes `{name = {key = value, …}}`. A nil value becomes `true`.
    private func pushTable(
        named name: String, _ entries: [(CommandReply, CommandReply?)], _ state: OpaquePointer
    ) {
        lua_createtable(state, 0, 1)
        lua_createtable(state, 0, Int32(clamping: entries.count))
        for (key, value) in entries where key != .null {
            push(key, state)
            if let value { push(value, state) } else { lua_pushboolean(state, 1) }
            lua_rawset(state, -3)
        }
        lua_setfield(state, -2, name)
    }

    private func push(_ text: String, named name: String, _ state: OpaquePointer) {
        lua_createtable(state, 0, 1)
        push(Array(text.utf8), state)
        lua_setfield(state, -2, name)
    }

    /// Converts a Lua value to a reply as Redis does: numbers are truncated to integers and arrays
    /// end at the first nil.
    private func reply(_ index: Int32, _ state: OpaquePointer, depth: Int) -> CommandReply {
        switch lua_type(state, index) {
        case LUA_TNUMBER:
            let number = lua_tonumber(state, index)
            return .integer(Int64(exactly: number.rounded(.towardZero)) ?? .min)
        case LUA_TSTRING: return .bytes(replyString(index, state))
        case LUA_TBOOLEAN:
            let isTrue = lua_toboolean(state, index) == 1
            return isTrue || usesRESP3 ? .flag(isTrue) : .null
        case LUA_TTABLE:
            guard depth < Self.maxReplyDepth, replyElements < Self.maxReplyElements,
                lua_checkstack(state, 8) == 1
            else {
                return .error(
                    "ERR script reply exceeds the limit of \(Self.maxReplyElements) elements or"
                        + " \(Self.maxReplyDepth) nesting levels")
            }
            return table(index, state, depth: depth)
        default: return .null
        }
    }

    /// Copies a string for the reply. Once the reply is too large, it only counts the bytes.
    private func replyString(_ index: Int32, _ state: OpaquePointer) -> [UInt8] {
        replyBytes += lua_objlen(state, index)
        return replyBytes > maxReplyBytes ? [] : string(index, state)
    }

    private func table(_ index: Int32, _ state: OpaquePointer, depth: Int) -> CommandReply {
        let table = index < 0 ? lua_gettop(state) + 1 + index : index
        if let text = field("err", of: table, state) { return .error(text) }
        if let text = field("ok", of: table, state) { return text == "OK" ? .ok : .status(text) }
        if let reply = typedReply(table, state, depth: depth) { return reply }
        var replies: [CommandReply] = []
        while true {
            lua_rawgeti(state, table, Int32(clamping: replies.count + 1))
            defer { lua_settop(state, -2) }
            if lua_type(state, -1) == LUA_TNIL { return .array(replies) }
            replyElements += 1
            replies.append(reply(-1, state, depth: depth + 1))
        }
    }

    /// Converts a table that stands for a RESP3 type, such as `{double = 1.5}`. Returns nil for any
    /// other table. Big numbers and verbatim strings become bulk strings, as in RESP2.
    private func typedReply(_ table: Int32, _ state: OpaquePointer, depth: Int) -> CommandReply? {
        withField("double", of: table, LUA_TNUMBER, state) {
            let number = lua_tonumber(state, $0)
            return number.isNaN ? .text("nan") : .double(number)
        }
            ?? withField("big_number", of: table, LUA_TSTRING, state) {
                .bytes(replyString($0, state))
            }
            ?? withField("verbatim_string", of: table, LUA_TTABLE, state) {
                withField("string", of: $0, LUA_TSTRING, state) { .bytes(replyString($0, state)) }
            }
            ?? withField("map", of: table, LUA_TTABLE, state) {
                .map(keys(of: $0, withValues: true, state, depth: depth))
            }
            ?? withField("set", of: table, LUA_TTABLE, state) {
                .set(keys(of: $0, withValues: false, state, depth: depth))
            }
    }

    /// Converts the keys of a table, each followed by its value if `withValues` is set.
    private func keys(
        of table: Int32, withValues: Bool, _ state: OpaquePointer, depth: Int
    ) -> [CommandReply] {
        var replies: [CommandReply] = []
        lua_pushnil(state)
        while lua_next(state, table) != 0 {
            replyElements += withValues ? 2 : 1
            replies.append(reply(-2, state, depth: depth + 1))
            if withValues { replies.append(reply(-1, state, depth: depth + 1)) }
            lua_settop(state, -2)
        }
        return replies
    }

    private func field(_ name: String, of table: Int32, _ state: OpaquePointer) -> String? {
        withField(name, of: table, LUA_TSTRING, state) {
            String(decoding: replyString($0, state), as: UTF8.self)
        }
    }

    /// Calls `body` with the stack index of a table's field. Returns nil if the field does not have
    /// the given Lua type.
    private func withField<Result>(
        _ name: String, of table: Int32, _ type: Int32, _ state: OpaquePointer,
        _ body: (Int32) -> Result?
    ) -> Result? {
        lua_pushstring(state, name)
        lua_rawget(state, table)
        defer { lua_settop(state, -2) }
        return lua_type(state, -1) == type ? body(lua_gettop(state)) : nil
    }
}

/// The Lua library functions that are implemented in Swift: `redis.sha1hex`, `redis.setresp` and
/// `cmsgpack`.
extension LuaScriptRun {
    /// Tables nested deeper than this are packed as nil.
    private static let maxPackDepth = 16

    /// Calls the library function named at stack index 1 and pushes its results. Returns 1 if it
    /// pushed an error message, otherwise 0.
    private func callLibrary(_ state: OpaquePointer, _ count: Int32) -> Int32 {
        switch String(decoding: string(1, state), as: UTF8.self) {
        case " sha1hex":
            let text = count > 1 ? string(2, state) : []
            push(Array(SHA1.hexDigest(of: text).utf8), state)
            return 0
        case " pack":
            var writer = MsgpackWriter()
            for index in 1..<max(1, count) { pack(index + 1, state, &writer, depth: 0) }
            push(writer.bytes, state)
            return 0
        case " setresp":
            let version = count == 2 ? lua_tonumber(state, 2) : 0
            guard version == 2 || version == 3 else {
                return fail("RESP version must be 2 or 3.", state)
            }
            usesRESP3 = version == 3
            return 0
        case " unpack_one": return unpack(limit: 1, from: lua_tointeger(state, 3), state)
        case " unpack_limit":
            return unpack(limit: lua_tointeger(state, 3), from: lua_tointeger(state, 4), state)
        default: return unpack(limit: 0, from: 0, state)
        }
    }

    private func fail(_ message: String, _ state: OpaquePointer) -> Int32 {
        push(Array("ERR \(message)".utf8), state)
        return 1
    }

    /// Pushes the offset of the next value (-1 at the end) and up to `limit` values that start at
    /// `offset` in the first argument. If both numbers are 0, pushes all values and no offset.
    private func unpack(limit: Int, from offset: Int, _ state: OpaquePointer) -> Int32 {
        let bytes = string(2, state)
        let top = lua_gettop(state)
        guard limit >= 0, (0...bytes.count).contains(offset) else {
            return fail("cmsgpack.unpack: the limit or the offset is out of range", state)
        }
        let unpacksAll = limit == 0 && offset == 0
        do throws(MsgpackError) {
            var reader = try MsgpackReader(Array(bytes[offset...]))
            while !reader.isAtEnd, unpacksAll || Int(lua_gettop(state) - top) < limit {
                try unpack(&reader, state)
            }
            guard !unpacksAll else { return 0 }
            lua_pushinteger(state, reader.isAtEnd ? -1 : offset + reader.offset)
            lua_insert(state, top + 1)
            return 0
        } catch {
            return fail("cmsgpack.unpack: \(error)", state)
        }
    }

    private func pack(
        _ index: Int32, _ state: OpaquePointer, _ writer: inout MsgpackWriter, depth: Int
    ) {
        switch lua_type(state, index) {
        case LUA_TBOOLEAN: writer.write(lua_toboolean(state, index) == 1)
        case LUA_TSTRING: writer.write(text: string(index, state))
        case LUA_TNUMBER:
            let number = lua_tonumber(state, index)
            if let integer = Int64(exactly: number) {
                writer.write(integer)
            } else {
                writer.write(number)
            }
        case LUA_TTABLE where depth < Self.maxPackDepth && lua_checkstack(state, 4) == 1:
            pack(table: index, state, &writer, depth: depth)
        default: writer.writeNil()
        }
    }

    /// Packs a table as an array if its keys are exactly 1 to n, otherwise as a map.
    private func pack(
        table: Int32, _ state: OpaquePointer, _ writer: inout MsgpackWriter, depth: Int
    ) {
        var count = 0
        var highest = 0.0
        var isArray = true
        lua_pushnil(state)
        while lua_next(state, table) != 0 {
            lua_settop(state, -2)
            count += 1
            let key = lua_type(state, -1) == LUA_TNUMBER ? lua_tonumber(state, -1) : 0
            if key < 1 || key != key.rounded() { isArray = false }
            highest = max(highest, key)
        }
        guard !isArray || highest != Double(count) else {
            writer.writeArray(count: count)
            for position in 0..<count {
                lua_rawgeti(state, table, Int32(clamping: position + 1))
                pack(lua_gettop(state), state, &writer, depth: depth + 1)
                lua_settop(state, -2)
            }
            return
        }
        writer.writeMap(count: count)
        lua_pushnil(state)
        while lua_next(state, table) != 0 {
            let top = lua_gettop(state)
            pack(top - 1, state, &writer, depth: depth + 1)
            pack(top, state, &writer, depth: depth + 1)
            lua_settop(state, -2)
        }
    }

    private func unpack(
        _ reader: inout MsgpackReader, _ state: OpaquePointer
    ) throws(MsgpackError) {
        // The allocator has no limit during this call, and one byte can become a table.
        let hasMemory = Int(lua_gc(state, LUA_GCCOUNT, 0)) < 2 * LuaEngine.maxMemory / 1024
        guard hasMemory, spend(4), lua_checkstack(state, 4) == 1 else { throw .tooDeep }
        switch try reader.nextKind() {
        case .null:
            try reader.readNil()
            lua_pushnil(state)
        case .bool: lua_pushboolean(state, try reader.readBool() ? 1 : 0)
        case .integer:
            if let number = try? reader.readInt() {
                lua_pushnumber(state, Double(number))
            } else {
                lua_pushnumber(state, Double(try reader.readUInt()))
            }
        case .double: lua_pushnumber(state, try reader.readDouble())
        case .bytes: push(try reader.readBytes(), state)
        case .array:
            let count = try reader.readArrayCount()
            lua_createtable(state, Int32(clamping: count), 0)
            for position in 0..<count {
                try unpack(&reader, state)
                lua_rawseti(state, -2, Int32(clamping: position + 1))
            }
        case .map:
            let count = try reader.readMapCount()
            lua_createtable(state, 0, Int32(clamping: count))
            for _ in 0..<count {
                try unpack(&reader, state)
                try unpack(&reader, state)
                // Skip entries whose key is nil or NaN, which Lua tables do not allow.
                let key = lua_type(state, -2)
                if key == LUA_TNIL || key == LUA_TNUMBER && lua_tonumber(state, -2).isNaN {
                    lua_settop(state, -3)
                } else {
                    lua_rawset(state, -3)
                }
            }
        case nil: throw .mismatch(expected: .null)
        }
    }
}
