import GrepvineDistCore

extension Operation {
    /// The single-key bitmap commands. Bit 0 is the most significant bit of the first byte.
    static let bits: [OperationCommand] = [
        .writes("setbit", 4, "bitmap", "Sets or clears the bit at an offset and returns its previous value.") {
            (value, words, context) throws(OperationError) in
            let place = try bitPlace(words[1], context)
            guard let bit = Int64(decimal: try words[2]), bit == 0 || bit == 1 else {
                throw OperationError(text: "ERR bit is not an integer or out of range")
            }
            var field = BitField(try text(value)?.bytes ?? [])
            let old = field.read(place, width: 1)
            field.write(UInt64(bit), at: place, width: 1)
            store(field, in: &value)
            return .integer(Int64(old))
        },
        .reads("getbit", 3, "bitmap", "Returns the bit at an offset, or 0 beyond the end of the string.") {
            (value, words, context) throws(OperationError) in
            let place = try bitPlace(words[1], context)
            return .integer(Int64(BitField(try text(value)?.bytes ?? []).read(place, width: 1)))
        },
        .reads("bitcount", -2, "bitmap", "Counts the set bits in a string or in a range of it.") {
            (value, words, _) throws(OperationError) in
            // As in Redis, validate the arguments before checking the key's type.
            if words.count > 1 { _ = try bitRange(words, 1, of: 0) }
            let field = BitField(try text(value)?.bytes ?? [])
            guard words.count > 1 else { return .count(field.ones(in: 0..<field.count)) }
            return .count(field.ones(in: try bitRange(words, 1, of: field.count)))
        },
        .reads("bitpos", -3, "bitmap", "Returns the position of the first set or clear bit in a string.") {
            (value, words, _) throws(OperationError) in
            let bit = try words.integer(1)
            guard bit == 0 || bit == 1 else {
                throw OperationError(text: "ERR The bit argument must be 1 or 0.")
            }
            if words.count > 2 { _ = try bitRange(words, 2, of: 0) }
            guard let stored = try text(value) else { return .integer(bit == 0 ? 0 : -1) }
            let field = BitField(stored.bytes)
            let range = words.count > 2 ? try bitRange(words, 2, of: field.count) : 0..<field.count
            if let place = field.first(UInt64(bit), in: range) { return .count(place) }
            // Without an end argument, the string counts as padded with zero bits on the right.
            let isOpen = words.count < 4 && bit == 0 && !range.isEmpty
            return isOpen ? .count(field.count) : .integer(-1)
        },
        .writes(
            "bitfield", -2, "bitmap", "Reads, sets and increments integer fields of arbitrary width in a string.",
            bitField),
        .reads("bitfield_ro", -2, "bitmap", "Reads integer fields of arbitrary width from a string.") {
            (value, words, context) throws(OperationError) in
            for index in stride(from: 1, to: words.count, by: 3) {
                guard try words.option(index) == "GET" else {
                    throw OperationError(text: "ERR BITFIELD_RO only supports the GET subcommand")
                }
            }
            var copy = value
            return try bitField(&copy, words, context)
        },
    ]

    private static func store(_ field: BitField, in value: inout StoredValue?) {
        value = StoredValue(field.bytes, expiry: value?.expiry)
    }

    private static func bitPlace(
        _ word: [UInt8], _ context: Context, width: Int = 1
    ) throws(OperationError) -> Int {
        guard let place = Int64(decimal: word), place >= 0, place <= 1 << 40 else {
            throw OperationError(text: "ERR bit offset is not an integer or out of range")
        }
        guard (Int(place) + width + 7) / 8 <= context.longestValue else {
            throw OperationError(
                text: "ERR the value would have \((Int(place) + width + 7) / 8) bytes, the limit is"
                    + " \(context.longestValue) (max-value-size); nothing was written")
        }
        return Int(place)
    }

    /// Parses `START [END [BYTE | BIT]]` at `index` into a range of bit offsets within `count`
    /// bits.
    private static func bitRange(
        _ words: Arguments, _ index: Int, of count: Int
    ) throws(OperationError) -> Range<Int> {
        guard words.count <= index + 3 else { throw .syntax }
        var unit = 8
        if words.count == index + 3 {
            switch try words.option(index + 2) {
            case "BYTE": break
            case "BIT": unit = 1
            default: throw .syntax
            }
        }
        let first = try words.integer(index)
        let last = words.count > index + 1 ? try words.integer(index + 1) : -1
        let range = places(first, last, of: count / unit)
        return range.lowerBound * unit..<range.upperBound * unit
    }

    private enum Overflow { case wrap, saturate, fail }

    /// Implements `BITFIELD key [GET TYPE OFFSET | SET TYPE OFFSET VALUE | INCRBY TYPE OFFSET
    /// INCREMENT | OVERFLOW …]…`.
    private static let bitField: Function = { (value, words, context) throws(OperationError) in
        var field = BitField(try text(value)?.bytes ?? [])
        var overflow = Overflow.wrap
        var replies: [OperationReply] = []
        var hasWritten = false
        var index = 1
        while index < words.count {
            let option = try words.option(index)
            if option == "OVERFLOW" {
                switch try words.option(index + 1) {
                case "WRAP": overflow = .wrap
                case "SAT": overflow = .saturate
                case "FAIL": overflow = .fail
                default: throw OperationError(text: "ERR Invalid OVERFLOW type specified")
                }
                index += 2
                continue
            }
            guard ["GET", "SET", "INCRBY"].contains(option) else { throw .syntax }
            let type = try BitType(try words[index + 1])
            let place = try bitFieldPlace(words[index + 2], type, context)
            let old = type.number(field.read(place, width: type.width))
            index += 3
            guard option != "GET" else {
                replies.append(.integer(old))
                continue
            }
            let (new, isOver) = type.fit(
                option == "SET" ? 0 : old, plus: try words.integer(index),
                saturating: overflow == .saturate)
            index += 1
            guard !isOver || overflow != .fail else {
                replies.append(.null)
                continue
            }
            field.write(UInt64(bitPattern: new), at: place, width: type.width)
            hasWritten = true
            replies.append(.integer(option == "SET" ? old : new))
        }
        if hasWritten { store(field, in: &value) }
        return .array(replies)
    }

    /// Parses a BITFIELD offset. With a `#` prefix it is a multiple of the type's width: `#3` is
    /// the fourth field.
    private static func bitFieldPlace(
        _ word: [UInt8], _ type: BitType, _ context: Context
    ) throws(OperationError) -> Int {
        guard word.first == UInt8(ascii: "#") else {
            return try bitPlace(word, context, width: type.width)
        }
        let (place, overflow) = (Int64(decimal: Array(word.dropFirst())) ?? -1)
            .multipliedReportingOverflow(by: Int64(type.width))
        return try bitPlace(
            Array(String(overflow ? -1 : place).utf8), context, width: type.width)
    }
}

/// The integer type of a BITFIELD field, such as `u8` or `i16`.
private struct BitType {
    let isSigned: Bool
    let width: Int

    init(_ word: [UInt8]) throws(OperationError) {
        isSigned = word.first == UInt8(ascii: "i")
        guard isSigned || word.first == UInt8(ascii: "u"),
            let width = Int64(decimal: Array(word.dropFirst())),
            (1...(isSigned ? 64 : 63)).contains(width)
        else {
            throw OperationError(
                text: "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not"
                    + " supported but i64 is.")
        }
        self.width = Int(width)
    }

    func number(_ bits: UInt64) -> Int64 {
        let unused = 64 - width
        return isSigned
            ? Int64(bitPattern: bits << UInt64(unused)) >> Int64(unused) : Int64(bits)
    }

    /// Adds two numbers, wrapping or saturating to this type's range, and reports whether the sum
    /// overflowed.
    func fit(
        _ number: Int64, plus step: Int64, saturating: Bool
    ) -> (Int64, isOver: Bool) {
        let highest = Int64(bitPattern: UInt64.max >> UInt64(64 - width + (isSigned ? 1 : 0)))
        let lowest = isSigned ? -highest - 1 : 0
        let (sum, overflow) = number.addingReportingOverflow(step)
        guard overflow || !(lowest...highest).contains(sum) else { return (sum, false) }
        guard saturating else { return (self.number(UInt64(bitPattern: sum) & mask), true) }
        return (step < 0 ? lowest : highest, true)
    }

    private var mask: UInt64 { UInt64.max >> UInt64(64 - width) }
}

/// A byte string addressed by bit offset, most significant bit first.
struct BitField {
    private(set) var bytes: [UInt8]

    init(_ bytes: [UInt8]) { self.bytes = bytes }

    var count: Int { bytes.count * 8 }

    func read(_ place: Int, width: Int) -> UInt64 {
        var number: UInt64 = 0
        for bit in place..<place + width {
            let byte = bit / 8 < bytes.count ? bytes[bit / 8] : 0
            number = number << 1 | UInt64(byte >> UInt8(7 - bit % 8) & 1)
        }
        return number
    }

    /// Writes the lowest `width` bits of `number`, growing the string with zero bytes if needed.
    mutating func write(_ number: UInt64, at place: Int, width: Int) {
        let missing = (place + width + 7) / 8 - bytes.count
        if missing > 0 { bytes += [UInt8](repeating: 0, count: missing) }
        for bit in place..<place + width {
            let mask = UInt8(1) << UInt8(7 - bit % 8)
            let isSet = number >> UInt64(place + width - 1 - bit) & 1 == 1
            if isSet { bytes[bit / 8] |= mask } else { bytes[bit / 8] &= ~mask }
        }
    }

    func ones(in range: Range<Int>) -> Int {
        let head = range.lowerBound..<min(range.upperBound, (range.lowerBound + 7) / 8 * 8)
        let tail = max(head.upperBound, range.upperBound / 8 * 8)..<range.upperBound
        return bytes[head.upperBound / 8..<tail.lowerBound / 8].reduce(0) {
            $0 + $1.nonzeroBitCount
        }
            + (Array(head) + Array(tail)).count { read($0, width: 1) == 1 }
    }

    func first(_ bit: UInt64, in range: Range<Int>) -> Int? {
        let dull: UInt8 = bit == 1 ? 0 : 0xff
        var place = range.lowerBound
        while place < range.upperBound {
            if place % 8 == 0, bytes[place / 8] == dull {
                place += 8
            } else if read(place, width: 1) == bit {
                return place
            } else {
                place += 1
            }
        }
        return nil
    }
}
