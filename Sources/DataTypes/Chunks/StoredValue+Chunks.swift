import GrepvineDistCore

/// The chunks of a collection of any type.
extension StoredValue {
    /// The text of all elements. Nil when pieces are missing, which are then wanted.
    mutating func whole(_ list: LongList) -> [UInt8]? {
        let missing = list.names.filter { texts[$0] == nil }
        guard missing.isEmpty else {
            wanted = missing
            return nil
        }
        return list.text(with: texts)
    }

    /// All elements of a collection in pieces as a short one. Nil when pieces are missing, which
    /// are then wanted; when none are, the value is damaged.
    mutating func joined() -> StoredValue? {
        var whole: [UInt8]?
        if let list = LongList(of: self) {
            whole = self.whole(list)
        } else if let table = LongTable(of: self) {
            var texts = PieceTexts(texts)
            whole = table.whole(&texts)
            wanted = texts.missing
        } else if contentType == .longStream {
            do throws(OperationError) {
                whole = try StreamValue(self).whole().text
            } catch {
                wanted = error.wanted
            }
        }
        guard wanted.isEmpty, let whole else { return nil }
        return StoredValue(whole, contentType.whenShort, expiry: expiry)
    }

    /// Size of all elements in bytes, including those in pieces.
    var bytesInAll: Int {
        switch contentType {
        case .longList: LongList(of: self)?.bytes ?? bytes.count
        case .longStream: bytes.count + ((try? StreamValue(self))?.older.bytes ?? 0)
        default: LongTable(of: self)?.byName.bytes ?? bytes.count
        }
    }

    /// The names of the pieces that it has and that are stored.
    var pieceNames: [[UInt8]] {
        if case .table(let table)? = parts { return table.names }
        if case .stream(let stream)? = parts { return stream.older.names }
        return contentType.hasPieces ? LongList.names(in: bytes) : []
    }

    /// What operations have made of a hash, a set or a sorted set in pieces. When one piece is left,
    /// that is all.
    func keeping(_ table: LongTable, _ texts: inout PieceTexts) -> StoredValue? {
        let rows = table.type == .sortedSet ? table.byScore.pieces.count : table.byName.pieces.count
        guard rows < 2 else { return StoredValue(.table(table), contentType, expiry: expiry) }
        let text = table.whole(&texts)
        return text.isEmpty ? nil : StoredValue(text, table.type, expiry: expiry)
    }
}
