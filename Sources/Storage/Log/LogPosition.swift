package import GrepvineDistCore

/// A point in the write-ahead log, as the length that each file had (docs/design/storage.md).
package struct LogPosition: Hashable, Sendable {
    /// The first `length` bytes of a file. No file has the serial number 0.
    struct Extent: Hashable, Sendable {
        var serial: UInt64 = 0
        var length = 0
    }

    /// The serial number of the first file that did not exist yet.
    var nextSerial: UInt64
    /// The open file for new records.
    var head: Extent
    /// The open files for records that were moved or compressed. All others were sealed.
    var main: Extent
    var unspillable: Extent
    var compressed: Extent

    /// Whether all bytes that a file will ever have lie before this position.
    package func isPastFile(_ serial: UInt64) -> Bool {
        serial < nextSerial && serial != head.serial && serial != main.serial
            && serial != unspillable.serial && serial != compressed.serial
    }

    var openFiles: [Extent] { [head, main, unspillable, compressed] }

    func precedes(_ other: LogPosition) -> Bool {
        (nextSerial, head.length) < (other.nextSerial, other.head.length)
    }
}

extension LogPosition {
    /// The end of a log that has no open file.
    package init(nextSerial: UInt64) {
        self.init(
            nextSerial: nextSerial, head: Extent(), main: Extent(), unspillable: Extent(),
            compressed: Extent())
    }
}

extension LogPosition: WireStruct {
    package static let layout = WireLayout(
        Self.init, \.nextSerial, \.head, \.main, \.unspillable, \.compressed)
}

extension LogPosition.Extent: WireValue {
    func write(to body: inout ByteWriter) { body.write(serial, UInt64(length)) }

    static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        try Self(serial: body.read(), length: Int(clamping: body.read(UInt64.self)))
    }
}
