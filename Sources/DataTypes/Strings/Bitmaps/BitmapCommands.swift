import CLines
import GrepvineDistCore

extension AtomicCommand {
    /// The single-key bitmap commands. Bit 0 is the most significant bit of the first byte.
    static let bitmapCommands: [CommandDefinition] = [
        .writes(
            "setbit", 4, "bitmap",
            "Sets or clears the bit at an offset and returns its previous value.",
            traits: .editsInPlace, work: .padToBit
        ) {
            (value, arguments, context) throws(CommandFailure) in
            let offset = try bitOffset(arguments.copy(1), context)
            guard let bit = Int64(decimal: try arguments[2]), bit == 0 || bit == 1 else {
                throw .error("ERR bit is not an integer or out of range")
            }
            try checkLength(stringLength(value), context)
            let old: UInt64 = value.readBits(at: offset, width: 1)
            value.writeBits(UInt64(bit), at: offset, width: 1)
            return .integer(Int64(old))
        },
        .readsPart(
            "getbit", 3, "bitmap",
            "Returns the bit at an offset, or 0 beyond the end of the string.", traits: .fast
        ) {
            (bytes, _, arguments, context) throws(CommandFailure) in
            let offset = try bitOffset(arguments.copy(1), context)
            return .integer(Int64(bytes.readBits(at: offset, width: 1)))
        },
        .readsPart("bitcount", -2, "bitmap", "Counts the set bits in a string or in a range of it.")
        {
            (bytes, _, arguments, _) throws(CommandFailure) in
            .count(bytes.countSetBits(in: try bitRange(arguments, 1, of: bytes.bitCount)))
        },
        .readsPart(
            "bitpos", -3, "bitmap",
            "Returns the position of the first set or clear bit in a string."
        ) {
            (bytes, exists, arguments, _) throws(CommandFailure) in
            let bit = try arguments.integer(1)
            guard bit == 0 || bit == 1 else { throw .error("ERR The bit argument must be 1 or 0.") }
            let range = try bitRange(arguments, 2, of: bytes.bitCount, ignoresOrder: true)
            guard exists else { return .integer(bit == 0 ? 0 : -1) }
            if let offset = bytes.firstBit(UInt64(bit), in: range) { return .count(offset) }
            // Without an end argument, the string counts as padded with zero bits on the right.
            let isOpen = arguments.count < 4 && bit == 0 && !range.isEmpty
            return isOpen ? .count(bytes.bitCount) : .integer(-1)
        },
        .writes(
            "bitfield", -2, "bitmap",
            "Reads, sets and increments integer fields of arbitrary width in a string.",
            traits: .editsInPlace, reach: .writesOnlyWith(options: ["set", "incrby"]),
            route: .bitField, work: .padToFields, bitField),
        .readsPart(
            "bitfield_ro", -2, "bitmap", "Reads integer fields of arbitrary width from a string.",
            traits: .fast
        ) {
            (bytes, _, arguments, context) throws(CommandFailure) in
            for index in stride(from: 1, to: arguments.count, by: 3) {
                guard try arguments.option(index) == "GET" else {
                    throw .error("ERR BITFIELD_RO only supports the GET subcommand")
                }
            }
            var replies: [CommandReply] = []
            var reader = OptionReader(arguments, from: 1)
            while try reader.next() != nil {
                let type = try BitFieldType(try reader.bytes())
                let offset = try bitFieldOffset(reader.bytes(), type, context)
                replies.append(.integer(type.number(bytes.readBits(at: offset, width: type.width))))
            }
            return .array(replies)
        },
    ]

    private static func bitOffset(
        _ argument: [UInt8], _ context: Context, width: Int = 1
    ) throws(CommandFailure) -> Int {
        guard let offset = Int64(decimal: argument), offset >= 0, offset <= 1 << 40 else {
            throw .error("ERR bit offset is not an integer or out of range")
        }
        try checkLength((Int(offset) + width + 7) / 8, context)
        return Int(offset)
    }

    /// Parses `START [END [BYTE | BIT]]` at `index` into a range of bit offsets within `count`
    /// bits. Without these arguments, the range has all bits.
    private static func bitRange(
        _ arguments: CommandArguments, _ index: Int, of count: Int, ignoresOrder: Bool = false
    ) throws(CommandFailure) -> Range<Int> {
        guard arguments.count > index else { return 0..<count }
        guard arguments.count <= index + 3 else { throw .syntax }
        let unitName = arguments.count == index + 3 ? try arguments.option(index + 2) : "BYTE"
        guard unitName == "BYTE" || unitName == "BIT" else { throw .syntax }
        let unit = unitName == "BYTE" ? 8 : 1
        let first = try arguments.integer(index)
        let last = arguments.count > index + 1 ? try arguments.integer(index + 1) : -1
        let range = stringRange(first, last, of: count / unit, ignoresOrder: ignoresOrder)
        return range.lowerBound * unit..<range.upperBound * unit
    }

    private enum Overflow { case wrap, saturate, fail }

    /// One GET, SET or INCRBY of BITFIELD.
    private struct FieldOperation {
        let type: BitFieldType
        let offset: Int
        let isSet: Bool
        /// The new value or the increment; nil for GET.
        let operand: Int64?
        let overflow: Overflow
    }

    /// Implements `BITFIELD key [GET TYPE OFFSET | SET TYPE OFFSET VALUE | INCRBY TYPE OFFSET
    /// INCREMENT | OVERFLOW …]…`.
    private static let bitField: Handler = { (value, arguments, context) throws(CommandFailure) in
        let length: Int = try stringLength(value)
        let operations: [FieldOperation] = try fieldOperations(arguments, context)
        if operations.contains(where: { $0.operand != nil }) { try checkLength(length, context) }
        var replies: [CommandReply] = []
        for operation in operations {
            let type: BitFieldType = operation.type
            let old = type.number(value.readBits(at: operation.offset, width: type.width))
            guard let operand = operation.operand else {
                replies.append(.integer(old))
                continue
            }
            let (new, didOverflow) = type.add(
                operation.isSet ? 0 : old, plus: operand,
                saturating: operation.overflow == .saturate)
            guard !didOverflow || operation.overflow != .fail else {
                // As in Valkey, the string grows to hold a field that is not written.
                if operation.offset + type.width > 8 * (value?.bytes.count ?? 0) {
                    value.writeBits(
                        UInt64(bitPattern: old), at: operation.offset, width: type.width)
                }
                replies.append(.null)
                continue
            }
            value.writeBits(UInt64(bitPattern: new), at: operation.offset, width: type.width)
            replies.append(.integer(operation.isSet ? old : new))
        }
        return .array(replies)
    }

    private static func fieldOperations(_ arguments: CommandArguments, _ context: Context)
        throws(CommandFailure) -> [FieldOperation]
    {
        var operations: [FieldOperation] = []
        var overflow = Overflow.wrap
        var reader = OptionReader(arguments, from: 1)
        while let option = try reader.next() {
            if option == "OVERFLOW" {
                switch try reader.keyword() {
                case "WRAP": overflow = .wrap
                case "SAT": overflow = .saturate
                case "FAIL": overflow = .fail
                default: throw .error("ERR Invalid OVERFLOW type specified")
                }
                continue
            }
            guard ["GET", "SET", "INCRBY"].contains(option) else { throw .syntax }
            let type = try BitFieldType(try reader.bytes())
            operations.append(
                FieldOperation(
                    type: type, offset: try bitFieldOffset(reader.bytes(), type, context),
                    isSet: option == "SET", operand: option == "GET" ? nil : try reader.integer(),
                    overflow: overflow))
        }
        return operations
    }

    /// Parses a BITFIELD offset. With a `#` prefix it is a multiple of the type's width: `#3` is
    /// the fourth field.
    private static func bitFieldOffset(
        _ argument: [UInt8], _ type: BitFieldType, _ context: Context
    ) throws(CommandFailure) -> Int {
        guard argument.first == UInt8(ascii: "#") else {
            return try bitOffset(argument, context, width: type.width)
        }
        let (offset, overflow) = (Int64(decimal: Array(argument.dropFirst())) ?? -1)
            .multipliedReportingOverflow(by: Int64(type.width))
        return try bitOffset(Array(String(overflow ? -1 : offset).utf8), context, width: type.width)
    }
}

/// The integer type of a BITFIELD field, such as `u8` or `i16`.
private struct BitFieldType {
    let isSigned: Bool
    let width: Int

    init(_ argument: [UInt8]) throws(CommandFailure) {
        isSigned = argument.first == UInt8(ascii: "i")
        guard isSigned || argument.first == UInt8(ascii: "u"),
            let width = Int64(decimal: Array(argument.dropFirst())),
            (1...(isSigned ? 64 : 63)).contains(width)
        else {
            throw .error(
                "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not"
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
    func add(_ number: Int64, plus step: Int64, saturating: Bool) -> (Int64, didOverflow: Bool) {
        let highest = Int64(bitPattern: UInt64.max >> UInt64(64 - width + (isSigned ? 1 : 0)))
        let lowest = isSigned ? -highest - 1 : 0
        let (sum, overflow) = number.addingReportingOverflow(step)
        guard overflow || !(lowest...highest).contains(sum) else { return (sum, false) }
        guard saturating else { return (self.number(UInt64(bitPattern: sum) & mask), true) }
        return (step < 0 ? lowest : highest, true)
    }

    private var mask: UInt64 { UInt64.max >> UInt64(64 - width) }
}

extension [UInt8] {
    /// Appends zero bytes up to a length. A new string is allocated only once.
    mutating func pad(to length: Int) {
        guard length > count else { return }
        let zeros = [UInt8](repeating: 0, count: length - count)
        if isEmpty { self = zeros } else { self += zeros }
    }
}

/// Access to the string of a key by bit offset, most significant bit first.
extension StoredValue? {
    fileprivate func readBits(at offset: Int, width: Int) -> UInt64 {
        (self?.bytes ?? []).withRawSpan { $0.readBits(at: offset, width: width) }
    }

    /// Writes the lowest `width` bits of `number`, growing the string with zero bytes if needed.
    /// The bytes are copied only if they are shared.
    fileprivate mutating func writeBits(_ number: UInt64, at offset: Int, width: Int) {
        var bytes: [UInt8] = self?.bytes ?? []
        self = StoredValue([], expiry: self?.expiry)
        bytes.pad(to: (offset + width + 7) / 8)
        for bit in offset..<offset + width {
            let mask = UInt8(1) << UInt8(7 - bit % 8)
            let isSet = number >> UInt64(offset + width - 1 - bit) & 1 == 1
            if isSet { bytes[bit / 8] |= mask } else { bytes[bit / 8] &= ~mask }
        }
        self?.bytes = bytes
    }
}

/// Reads of a string by bit offset, most significant bit first.
extension RawSpan {
    fileprivate var bitCount: Int { byteCount * 8 }

    /// Bits beyond the end of the string are 0.
    fileprivate func readBits(at offset: Int, width: Int) -> UInt64 {
        var number: UInt64 = 0
        for bit in offset..<offset + width {
            let byte = bit / 8 < byteCount ? self[bit / 8] : 0
            number = number << 1 | UInt64(byte >> UInt8(7 - bit % 8) & 1)
        }
        return number
    }

    fileprivate func countSetBits(in range: Range<Int>) -> Int {
        let head = range.lowerBound..<min(range.upperBound, (range.lowerBound + 7) / 8 * 8)
        let tail = max(head.upperBound, range.upperBound / 8 * 8)..<range.upperBound
        let count = (Array(head) + Array(tail)).count { readBits(at: $0, width: 1) == 1 }
        let middle: RawSpan = extracting(head.upperBound / 8..<tail.lowerBound / 8)
        // The function reads only these bytes.
        return count
            + (unsafe middle.withUnsafeBytes {
                unsafe grepvine_count_bits($0.baseAddress, $0.count)
            })
    }

    fileprivate func firstBit(_ bit: UInt64, in range: Range<Int>) -> Int? {
        let skippedByte: UInt8 = bit == 1 ? 0 : 0xff
        var offset = range.lowerBound
        while offset < range.upperBound {
            if offset % 8 == 0, self[offset / 8] == skippedByte {
                offset += 8
            } else if readBits(at: offset, width: 1) == bit {
                return offset
            } else {
                offset += 1
            }
        }
        return nil
    }
}
