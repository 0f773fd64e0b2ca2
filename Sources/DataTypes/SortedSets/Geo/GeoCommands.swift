import GrepvineDistCore

/// The geospatial commands. A geospatial index is a sorted set whose scores encode the positions of
/// its members.
extension AtomicCommand {
    static let geoCommands: [CommandDefinition] = [
        .writes(
            "geoadd", -5, "geo",
            "Adds members with their longitude and latitude to a geospatial index.",
            traits: .wakesClients, access: .write
        ) {
            (value, arguments, context) throws(CommandFailure) in
            var command = [Array("zadd".utf8)]
            var index = 1
            while ["NX", "XX", "CH"].contains(try arguments.option(index)) {
                command.append(try arguments.copy(index))
                index += 1
            }
            guard index < arguments.count, (arguments.count - index) % 3 == 0 else { throw .syntax }
            for index in stride(from: index, to: arguments.count, by: 3) {
                let point = try point(try arguments[index], try arguments[index + 1])
                command += [Array(String(point.score).utf8), try arguments.copy(index + 2)]
            }
            return try setScores(ZAddArguments(ArgumentVector(command)), in: &value, context)
        },
        .reads(
            "geodist", -4, "geo", "Returns the distance between two members of a geospatial index."
        ) {
            (value, arguments, context) throws(CommandFailure) in
            let unit = arguments.count > 3 ? try unit(arguments[3]) : 1
            guard arguments.count < 5 else { throw .syntax }
            let set = try TableValue(value, .sortedSet, context)
            guard let from = try set.score(of: arguments.copy(1)),
                let to = try set.score(of: arguments.copy(2))
            else { return .null }
            let distance = GeoPoint(score: from).distance(to: GeoPoint(score: to))
            return .distance(distance / unit)
        },
        .reads(
            "geohash", -2, "geo", "Returns the positions of members as geohash strings.",
            replyPerMember { .bytes($0.geohash) }),
        .reads(
            "geopos", -2, "geo",
            "Returns the longitude and latitude of members of a geospatial index.",
            traits: .nullArrayElements, replyPerMember { .point($0) }),
    ]

    private static func replyPerMember(_ reply: @escaping @Sendable (GeoPoint) -> CommandReply)
        -> Handler
    {
        { (value, arguments, context) throws(CommandFailure) in
            let set = try TableValue(value, .sortedSet, context)
            let found = try set.elements(named: arguments.copies(from: 1))
            return .array(
                found.map { $0.map { reply(GeoPoint(score: ScoredMember($0).score)) } ?? .null })
        }
    }

    fileprivate static func point(
        _ longitude: ArraySlice<UInt8>, _ latitude: ArraySlice<UInt8>
    ) throws(CommandFailure) -> GeoPoint {
        guard let longitude = Double(decimal: longitude), let latitude = Double(decimal: latitude)
        else { throw .notFloat }
        guard let point = GeoPoint(longitude: longitude, latitude: latitude) else {
            throw .error(
                "ERR invalid longitude,latitude pair"
                    + " \(longitude.decimalText),\(latitude.decimalText)")
        }
        return point
    }

    /// Parses a distance unit and returns its length in metres.
    fileprivate static func unit(_ argument: ArraySlice<UInt8>) throws(CommandFailure) -> Double {
        switch String(decoding: argument.prefix(3), as: UTF8.self).lowercasedKeyword {
        case "m": return 1
        case "km": return 1000
        case "ft": return 0.3048
        case "mi": return 1609.34
        default:
            throw .error("ERR unsupported unit provided. please use M, KM, FT, MI")
        }
    }
}

extension TransactionContext {
    static let geoCommands: [CommandDefinition] = [
        .multiKey(
            "geosearch", -7, (1, 1, 1), "geo",
            "Returns the members of a geospatial index that lie within a circle or a box.",
            write: false, traits: .returnsSelection
        ) {
            (transaction, arguments) throws(CommandFailure) in
            try search(
                &transaction, arguments.copy(1), try GeoSearch(arguments, from: 2, stores: false))
        },
        .multiKey(
            "geosearchstore", -8, (1, 2, 1), "geo",
            "Stores the members of a geospatial index that lie within a circle or a box.",
            access: (.write, .read)
        ) {
            (transaction, arguments) throws(CommandFailure) in
            var query = try GeoSearch(arguments, from: 3, stores: true)
            guard query.replyOptions.isEmpty else { throw .syntax }
            query.target = try arguments.copy(1)
            return try search(&transaction, arguments.copy(2), query)
        },
        radius("georadius", isByMember: false, write: true),
        radius("georadius_ro", isByMember: false, write: false),
        radius("georadiusbymember", isByMember: true, write: true),
        radius("georadiusbymember_ro", isByMember: true, write: false),
    ]

    private static func radius(_ name: String, isByMember: Bool, write: Bool) -> CommandDefinition {
        .multiKey(
            name, isByMember ? -5 : -6, (1, 1, 1), "geo",
            "Finds the members of a geospatial index within a radius. Superseded by"
                + " GEOSEARCH.",
            movable: write ? .afterStore(from: isByMember ? 5 : 6) : .none, write: write,
            traits: write ? [] : .returnsSelection, access: (.read, .write)
        ) {
            (transaction, arguments) throws(CommandFailure) in
            var search = GeoSearch()
            if isByMember {
                search.member = try arguments.copy(2)
            } else {
                search.centre = try AtomicCommand.point(arguments[2], arguments[3])
            }
            let position = isByMember ? 3 : 4
            search.unit = try AtomicCommand.unit(arguments[position + 1])
            search.shape = .circle(radius: try GeoSearch.length(arguments[position]) * search.unit)
            try search.parse(arguments, from: position + 2, isGeoSearch: false, stores: write)
            return try Self.search(&transaction, arguments.copy(1), search)
        }
    }

    private static func search(
        _ transaction: inout TransactionContext, _ key: [UInt8], _ search: GeoSearch
    ) throws(CommandFailure) -> CommandReply {
        let set = try transaction.table(key, .sortedSet)
        let found =
            set.count == 0
            ? []
            : try search.results(in: set) { (count) throws(CommandFailure) in
                try transaction.countInputs(count)
            }
        guard let target = search.target else { return search.reply(found) }
        let members = found.map { result in
            let score = search.storesDistances ? result.distance / search.unit : result.score
            return ScoredMember(member: result.member, score: score)
        }
        try transaction.set(target, to: StoredValue(members: members))
        return .count(found.count)
    }
}

extension GeoSearch {
    /// Parses the GEOSEARCH arguments that follow the key.
    init(_ arguments: CommandArguments, from start: Int, stores: Bool) throws(CommandFailure) {
        self.init()
        try parse(arguments, from: start, isGeoSearch: true, stores: stores)
        guard (member == nil) != (centre == nil) else {
            throw .error(
                "ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for"
                    + " '\(arguments.name)' command")
        }
        guard shape != nil else {
            throw .error(
                "ERR exactly one of BYRADIUS and BYBOX can be specified for"
                    + " '\(arguments.name)' command")
        }
    }

    mutating func parse(
        _ arguments: CommandArguments, from start: Int, isGeoSearch: Bool, stores: Bool
    ) throws(CommandFailure) {
        // GEOSEARCHSTORE has its destination before the options.
        let mayStore = stores && !isGeoSearch
        var shapeOption: String?
        var reader = OptionReader(arguments, from: start)
        while let option = try reader.next() {
            switch option {
            case "WITHCOORD", "WITHDIST", "WITHHASH":
                replyOptions.insert(String(option.dropFirst(4)))
            case "ASC", "DESC": isAscending = option == "ASC"
            case "COUNT":
                guard !reader.isAtEnd else { throw .syntax }
                let number = try reader.count()
                guard number > 0 else { throw .error("ERR COUNT must be > 0") }
                count = number
            case "ANY": isAny = true
            case "STORE" where mayStore, "STOREDIST" where mayStore:
                guard !reader.isAtEnd else { throw .syntax }
                target = try reader.bytes()
                storesDistances = option == "STOREDIST"
            case "STOREDIST" where stores: storesDistances = true
            case "FROMMEMBER" where isGeoSearch: member = try reader.bytes()
            case "FROMLONLAT" where isGeoSearch:
                centre = try AtomicCommand.point(reader.bytes()[...], reader.bytes()[...])
            case "BYRADIUS" where isGeoSearch && shapeOption != "BYBOX":
                shapeOption = option
                let radius = try reader.bytes()
                unit = try AtomicCommand.unit(reader.bytes()[...])
                shape = .circle(radius: try Self.length(radius[...]) * unit)
            case "BYBOX" where isGeoSearch && shapeOption != "BYRADIUS":
                shapeOption = option
                let width = try reader.bytes()[...]
                let height = try reader.bytes()[...]
                unit = try AtomicCommand.unit(reader.bytes()[...])
                shape = try .box(
                    width: Self.length(width) * unit, height: Self.length(height) * unit)
            default: throw .syntax
            }
        }
        if isAny, count == nil { throw .error("ERR the ANY argument requires COUNT argument") }
        if target != nil, !replyOptions.isEmpty {
            throw .error(
                "ERR STORE option in \(arguments.name.uppercasedKeyword) is not compatible with"
                    + " WITHDIST, WITHHASH and WITHCOORD options")
        }
    }

    static func length(_ argument: ArraySlice<UInt8>) throws(CommandFailure) -> Double {
        guard let length = Double(decimal: argument) else {
            throw .error("ERR need numeric radius")
        }
        guard length >= 0 else { throw .error("ERR radius cannot be negative") }
        return length
    }
}
