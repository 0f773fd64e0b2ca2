import GrepvineDistCore

/// The geospatial commands. A geospatial index is a sorted set whose scores encode the positions of
/// its members.
extension Operation {
    static let places: [OperationCommand] = [
        .writes("geoadd", -5, "geo", "Adds members with their longitude and latitude to a geospatial index.") {
            (value, words, context) throws(OperationError) in
            var command = [Array("zadd".utf8)]
            var index = 1
            while ["NX", "XX", "CH"].contains(try words.option(index)) {
                command.append(try words[index])
                index += 1
            }
            guard index < words.count, (words.count - index) % 3 == 0 else { throw .syntax }
            for index in stride(from: index, to: words.count, by: 3) {
                let point = try point(try words[index], try words[index + 1])
                command += [Array(String(point.score).utf8), try words[index + 2]]
            }
            let reply = Operation(command).apply(to: &value, context)
            if case .error(let text) = reply { throw OperationError(text: text) }
            return reply
        },
        .reads("geodist", -4, "geo", "Returns the distance between two members of a geospatial index.") {
            (value, words, _) throws(OperationError) in
            let unit = words.count > 3 ? try unit(words[3]) : 1
            guard words.count < 5 else { throw .syntax }
            let members = try members(value)
            let (first, second) = (try words[1], try words[2])
            guard let from = members.first(where: { $0.member == first }),
                let to = members.first(where: { $0.member == second })
            else { return .null }
            let distance = GeoPoint(score: from.score).distance(to: GeoPoint(score: to.score))
            return .distance(distance / unit)
        },
        .reads("geohash", -2, "geo", "Returns the positions of members as geohash strings.") {
            (value, words, _) throws(OperationError) in
            try eachPlace(value, words) { .bytes($0.name) }
        },
        .reads("geopos", -2, "geo", "Returns the longitude and latitude of members of a geospatial index.") {
            (value, words, _) throws(OperationError) in try eachPlace(value, words) { .point($0) }
        },
    ]

    private static func eachPlace(
        _ value: StoredValue?, _ words: Arguments, _ reply: (GeoPoint) -> OperationReply
    ) throws(OperationError) -> OperationReply {
        let scores = Dictionary(
            uniqueKeysWithValues: try members(value).map { ($0.member, $0.score) })
        return .array(
            words.rest(1).map { name in
                scores[name].map { reply(GeoPoint(score: $0)) } ?? .null
            })
    }

    fileprivate static func point(
        _ longitude: [UInt8], _ latitude: [UInt8]
    ) throws(OperationError) -> GeoPoint {
        guard let longitude = Double(decimal: longitude), let latitude = Double(decimal: latitude)
        else { throw .notFloat }
        guard let point = GeoPoint(longitude: longitude, latitude: latitude) else {
            throw OperationError(
                text: "ERR invalid longitude,latitude pair \(longitude.decimal),\(latitude.decimal)"
            )
        }
        return point
    }

    /// Parses a distance unit and returns its length in metres.
    fileprivate static func unit(_ word: [UInt8]) throws(OperationError) -> Double {
        switch String(decoding: word.prefix(3), as: UTF8.self).lowercased() {
        case "m": return 1
        case "km": return 1000
        case "ft": return 0.3048
        case "mi": return 1609.34
        default:
            throw OperationError(text: "ERR unsupported unit provided. please use M, KM, FT, MI")
        }
    }
}

extension Workspace {
    static let geoCommands: [ProgramCommand] = [
        ProgramCommand(
            "geosearch", -7, (1, 1, 1), "geo",
            "Returns the members of a geospatial index that lie within a circle or a box.",
            write: false
        ) {
            (space, words) throws(OperationError) in
            try search(&space, words[1], try GeoSearch(words, from: 2))
        },
        ProgramCommand(
            "geosearchstore", -8, (1, 2, 1), "geo", "Stores the members of a geospatial index that lie within a circle or a box."
        ) {
            (space, words) throws(OperationError) in
            var wanted = try GeoSearch(words, from: 3)
            guard wanted.parts.isEmpty else { throw .syntax }
            wanted.target = try words[1]
            return try search(&space, words[2], wanted)
        },
        radius("georadius", write: true), radius("georadius_ro", write: false),
        radius("georadiusbymember", write: true), radius("georadiusbymember_ro", write: false),
    ]

    private static func radius(_ name: String, write: Bool) -> ProgramCommand {
        let isByMember = name.contains("bymember")
        return ProgramCommand(
            name, isByMember ? -5 : -6, (1, 1, 1), "geo", "Finds the members of a geospatial index within a radius. Superseded by"
                + " GEOSEARCH.",
            further: write ? .behindStore : .none, write: write
        ) {
            (space, words) throws(OperationError) in
            var search = GeoSearch()
            if isByMember {
                search.member = try words[2]
            } else {
                search.centre = try Operation.point(words[2], words[3])
            }
            let place = isByMember ? 3 : 4
            search.unit = try Operation.unit(words[place + 1])
            search.shape = .circle(radius: try GeoSearch.length(words[place]) * search.unit)
            try search.parse(words, from: place + 2, mayStore: write)
            return try Self.search(&space, words[1], search)
        }
    }

    private static func search(
        _ space: inout Workspace, _ key: [UInt8], _ search: GeoSearch
    ) throws(OperationError) -> OperationReply {
        let value = try space.value(of: key)
        if let target = search.target { _ = try space.value(of: target) }
        let found = value == nil ? [] : try search.results(in: try Operation.members(value))
        guard let target = search.target else { return search.reply(found) }
        var kept: StoredValue?
        Operation.store(
            found.map { result in
                let score = search.keepsDistances ? result.distance / search.unit : result.score
                return Scored(member: result.member, score: score)
            }, in: &kept)
        try space.set(target, to: kept)
        return .count(found.count)
    }
}

extension GeoSearch {
    /// Parses the GEOSEARCH arguments that follow the key.
    init(_ words: Arguments, from start: Int) throws(OperationError) {
        self.init()
        try parse(words, from: start, mayStore: false)
        guard (member == nil) != (centre == nil) else {
            throw OperationError(
                text: "ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for"
                    + " '\(words.name)' command")
        }
        guard shape != nil else {
            throw OperationError(
                text: "ERR exactly one of BYRADIUS and BYBOX can be specified for"
                    + " '\(words.name)' command")
        }
    }

    mutating func parse(
        _ words: Arguments, from start: Int, mayStore: Bool
    ) throws(OperationError) {
        let isNew = words.name.hasPrefix("geosearch")
        var index = start
        while index < words.count {
            let option = String(decoding: try words[index], as: UTF8.self).uppercased()
            switch option {
            case "WITHCOORD", "WITHDIST", "WITHHASH": parts.insert(String(option.dropFirst(4)))
            case "ASC", "DESC": isAscending = option == "ASC"
            case "COUNT":
                index += 1
                guard index < words.count else { throw .syntax }
                let number = try words.count(index)
                guard number > 0 else { throw OperationError(text: "ERR COUNT must be > 0") }
                count = number
            case "ANY":
                guard count != nil else {
                    throw OperationError(
                        text: "ERR the ANY argument requires COUNT argument")
                }
                isAny = true
            case "STORE" where mayStore, "STOREDIST" where mayStore:
                index += 1
                guard index < words.count else { throw .syntax }
                (target, keepsDistances) = (try words[index], option == "STOREDIST")
            case "STOREDIST" where words.name == "geosearchstore": keepsDistances = true
            case "FROMMEMBER" where isNew:
                index += 1
                member = try words[index]
            case "FROMLONLAT" where isNew:
                centre = try Operation.point(try words[index + 1], try words[index + 2])
                index += 2
            case "BYRADIUS" where isNew && shape == nil:
                unit = try Operation.unit(try words[index + 2])
                shape = .circle(radius: try Self.length(try words[index + 1]) * unit)
                index += 2
            case "BYBOX" where isNew && shape == nil:
                unit = try Operation.unit(try words[index + 3])
                shape = .box(
                    width: try Self.length(try words[index + 1]) * unit,
                    height: try Self.length(try words[index + 2]) * unit)
                index += 3
            default: throw .syntax
            }
            index += 1
        }
        if target != nil, !parts.isEmpty {
            throw OperationError(
                text: "ERR STORE option in \(words.name.uppercased()) is not compatible with"
                    + " WITHDIST, WITHHASH and WITHCOORD options")
        }
    }

    static func length(_ word: [UInt8]) throws(OperationError) -> Double {
        guard let length = Double(decimal: word) else {
            throw OperationError(text: "ERR need numeric radius")
        }
        guard length >= 0 else { throw OperationError(text: "ERR radius cannot be negative") }
        return length
    }
}
