import GrepvineDistCore

/// A struct that is encoded as the array of its fields.
package protocol MsgpackStruct: MsgpackValue {
    static var msgpack: MsgpackLayout<Self> { get }
    /// Whether the fields that a later release has appended are skipped. A struct that nodes store
    /// or pass on rejects them.
    static var isExtensible: Bool { get }
    /// Throws if a decoded value is outside the bounds that its users rely on.
    func checkBounds() throws(MsgpackError)
}

extension MsgpackStruct {
    package static var isExtensible: Bool { true }

    package func checkBounds() throws(MsgpackError) {}

    package func write(to writer: inout MsgpackWriter) { write(to: &writer, fields: .max) }

    /// Writes at most `limit` fields.
    func write(to writer: inout MsgpackWriter, fields limit: Int) {
        writer.writeArray(count: min(limit, Self.msgpack.count))
        for write in Self.msgpack.writers.prefix(limit) { write(self, &writer) }
    }

    package static func read(from reader: inout MsgpackReader) throws(MsgpackError) -> Self {
        guard isExtensible else {
            try reader.enterArray(exactly: msgpack.count)
            return try read(from: &reader, fields: msgpack.count)
        }
        let count = try reader.enterArray(msgpack.required, upTo: msgpack.count)
        return try read(from: &reader, fields: count)
    }

    /// Reads the first `count` fields, after the caller has read and checked the array's header.
    static func read(from reader: inout MsgpackReader, fields count: Int) throws(MsgpackError)
        -> Self
    {
        let value = try msgpack.read(&reader, count)
        try value.checkBounds()
        return value
    }
}

/// The one list of a struct's fields, for both directions. A field costs tens of nanoseconds, so
/// what is sent for each key implements `MsgpackValue` directly. The type is `Sendable` because its
/// closures capture only immutable values.
package struct MsgpackLayout<Value>: @unchecked Sendable {
    fileprivate let writers: [(Value, inout MsgpackWriter) -> Void]
    fileprivate let read: (inout MsgpackReader, _ count: Int) throws(MsgpackError) -> Value
    let required: Int

    var count: Int { writers.count }

    /// Lists the fields in the order of the initializer's parameters, as a `WireLayout` does.
    init<each Part: MsgpackValue>(
        _ make: @escaping (repeat each Part) -> Value, _ fields: repeat KeyPath<Value, each Part>
    ) {
        read = { (reader, _) throws(MsgpackError) in
            make(repeat try reader.read((each Part).self))
        }
        var writers = [(Value, inout MsgpackWriter) -> Void]()
        repeat writers.append(Self.writer(each fields))
        self.writers = writers
        required = writers.count
    }

    /// Lists fields that are read into a copy of `defaults`.
    ///
    /// - Parameter required: The number of fields that every sender writes; by default all.
    init(defaults: Value, required: Int? = nil, _ fields: [Field]) {
        read = { (reader, count) throws(MsgpackError) in
            var value = defaults
            for field in fields.prefix(count) { try field.read(&value, &reader) }
            return value
        }
        writers = fields.map(\.write)
        self.required = required ?? fields.count
    }

    private static func writer(_ path: KeyPath<Value, some MsgpackValue>)
        -> (Value, inout MsgpackWriter) -> Void
    {
        { $1.write($0[keyPath: path]) }
    }

    /// One element of the array.
    struct Field {
        let write: (Value, inout MsgpackWriter) -> Void
        let read: (inout Value, inout MsgpackReader) throws(MsgpackError) -> Void

        static func field(_ path: WritableKeyPath<Value, some MsgpackValue>) -> Self {
            Self(write: writer(path)) { (value, reader) throws(MsgpackError) in
                value[keyPath: path] = try reader.read()
            }
        }

        /// An element that is not simply a property. `set` returns false unless it is `expected`.
        static func derived<Form: MsgpackValue>(
            _ expected: String, get: @escaping (Value) -> Form,
            set: @escaping (inout Value, Form) -> Bool
        ) -> Self {
            Self {
                $1.write(get($0))
            } read: { (value, reader) throws(MsgpackError) in
                guard set(&value, try reader.read()) else { throw .invalid(expected) }
            }
        }
    }
}

/// Returns both layouts of a struct that clients and peers receive, from one list of its fields.
func layouts<Value, each Part: MsgpackValue & WireValue>(
    _ make: @escaping (repeat each Part) -> Value, _ fields: repeat KeyPath<Value, each Part>
) -> (MsgpackLayout<Value>, WireLayout<Value>) {
    (MsgpackLayout(make, repeat each fields), WireLayout(make, repeat each fields))
}
