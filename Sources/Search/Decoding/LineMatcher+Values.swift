package import GrepvineDistCore

/// The search of a stored string for any `GrepQuery.Target`.
extension LineMatcher {
    /// Appends the hit of a value and returns true, if it has one after `position`. An unreadable
    /// value without a hit gets an entry with no matching lines.
    ///
    /// - Parameter forms: The value's forms, if they are known.
    package mutating func search(
        value: UnsafeRawBufferPointer, forms: ValueForms? = nil, key: UnsafeRawBufferPointer,
        version: Version,
        after position: GrepPosition?, into hits: inout HitList
    ) -> Bool {
        func search(_ text: UnsafeRawBufferPointer, _ encodings: GrepEncodings, isFiltered: Bool)
            -> Bool
        {
            unsafe self.search(
                text.bytes, key: key, version: version, after: position,
                hasPassedFilter: isFiltered,
                encodings: encodings, into: &hits)
        }
        if query.target == .keys { return unsafe search(Self.name(of: key), [], isFiltered: false) }
        let forms = query.decodesValues ? unsafe forms ?? ValueForms(of: value) : .plain
        guard forms == .encoded else {
            guard query.target != .unreadableValues else { return false }
            guard forms != .plain, let text = unsafe respell(value) else {
                return unsafe search(value, [], isFiltered: false)
            }
            return unsafe passesFilter(value.bytes)
                && text.bytes.withUnsafeBytes {
                    unsafe search($0, text.encodings, isFiltered: true)
                }
        }
        let decoded = unsafe DecodedValue(value)
        if let text = textToSearch(in: decoded),
            unsafe text.bytes.withUnsafeBytes({
                unsafe search($0, text.encodings, isFiltered: true)
            })
        {
            return true
        }
        guard !decoded.failures.isEmpty, !isStopped else { return false }
        let lines = query.target == .unreadableValues ? 1 : 0
        unsafe hits.append(
            key: key, version: version, matchingLines: lines, encodings: decoded.encodings)
        return true
    }

    /// Returns the text that decides about a value's hit, or nil if it cannot have one.
    package mutating func textToSearch(in value: DecodedValue) -> DecodedText? {
        // What could not be read may hold a match.
        guard query.target == .values, query.requiresMatchingLine || value.failures.isEmpty
        else { return nil }
        let (text, isMatch) = text(of: value)
        guard isMatch || !query.requiresMatchingLine else { return nil }
        return meetsConditions(decoded: value) && jsonFilter.matches(value) ? text : nil
    }

    /// Returns a stored key without the prefix of its database.
    package static func name(of key: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
        guard unsafe key.first == UInt8(ascii: "@") else { return unsafe key }
        let bytes = unsafe Array(key)
        let name =
            DatabaseKeyPrefix.name(of: bytes, in: DatabaseKeyPrefix.number(of: bytes)) ?? bytes
        return unsafe key.part(key.count - name.count..<key.count)
    }
}

extension JSONFilter {
    /// Returns whether the value has a document that passes.
    package func matches(_ value: DecodedValue) -> Bool {
        isEmpty || value.content.map { unsafe matches($0.span.bytes) } == true
    }
}

extension GrepQuery {
    /// Whether the search looks beyond the stored bytes of values.
    package var decodesValues: Bool {
        target == .unreadableValues || target == .values && !selectsEveryDocument
    }
}
