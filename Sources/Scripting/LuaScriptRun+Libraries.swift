import CLua
import GrepvineTransport

/// The Lua library functions that are implemented in Swift: `redis.sha1hex`, `redis.setresp` and
/// `cmsgpack`.
extension LuaScriptRun {
    /// Tables nested deeper than this are packed as nil.
    private static let maxPackDepth = 16

    /// Calls the library function named at stack index 1 and pushes its results. Returns 1 if it
    /// pushed an error message, otherwise 0.
    func callLibrary(_ state: OpaquePointer, _ count: Int32) -> Int32 {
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
        let (bytes, top) = (string(2, state), lua_gettop(state))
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
        var (count, highest, isArray) = (0, 0.0, true)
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
