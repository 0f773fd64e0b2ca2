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

    package func encode(into writer: inout ByteWriter) {
        writer.write(nextSerial)
        for extent in [head, main, unspillable, compressed] { extent.encode(into: &writer) }
    }

    /// Whether all bytes that a file will ever have lie before this position.
    package func isPastFile(_ serial: UInt64) -> Bool {
        serial < nextSerial && serial != head.serial && serial != main.serial
            && serial != unspillable.serial && serial != compressed.serial
    }

    func precedes(_ other: LogPosition) -> Bool {
        (nextSerial, head.length) < (other.nextSerial, other.head.length)
    }
}

extension LogPosition {
    package init?(from reader: inout ByteReader) {
        guard let nextSerial = reader.readUInt64(), let head = Extent(from: &reader),
            let main = Extent(from: &reader), let unspillable = Extent(from: &reader),
            let compressed = Extent(from: &reader)
        else { return nil }
        self.init(
            nextSerial: nextSerial, head: head, main: main, unspillable: unspillable,
            compressed: compressed)
    }
}

extension LogPosition.Extent {
    func encode(into writer: inout ByteWriter) { writer.write(serial, UInt64(length)) }

    init?(from reader: inout ByteReader) {
        guard let serial = reader.readUInt64(), let length = reader.readUInt64() else { return nil }
        self.init(serial: serial, length: Int(clamping: length))
    }
}
