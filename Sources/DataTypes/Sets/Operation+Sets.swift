import GrepvineDistCore

extension Operation {
    /// The single-key set commands.
    static let sets: [OperationCommand] = [
        .writes("sadd", -3, "set", "Adds members to a set.") { (value, words, _) throws(OperationError) in
            var members = try elements(value, .set)
            let before = members.count
            var places = Places(members, forQuestions: words.count)
            for name in words.rest(1) where places.place(of: name, in: members) == nil {
                places.note(name, at: members.count)
                members.append(Element(name))
            }
            if members.count > before { store(members, .set, in: &value) }
            return .count(members.count - before)
        },
        .writes("srem", -3, "set", "Removes members from a set.") { (value, words, _) throws(OperationError) in
            var members = try elements(value, .set)
            let names = Set(words.rest(1))
            let before = members.count
            members.removeAll { names.contains($0.name) }
            if members.count < before { store(members, .set, in: &value) }
            return .count(before - members.count)
        },
        .reads("smembers", 2, "set", "Returns all members of a set.") { (value, _, _) throws(OperationError) in
            .set(try elements(value, .set).map { .bytes($0.name) })
        },
        .reads("scard", 2, "set", "Returns the number of members in a set.") {
            (value, _, _) throws(OperationError) in .count(try elements(value, .set).count)
        },
        .reads("sismember", 3, "set", "Checks whether a value is a member of a set.") {
            (value, words, _) throws(OperationError) in
            let name = try words[1]
            return .flag(try elements(value, .set).contains { $0.name == name })
        },
        .reads("smismember", -3, "set", "Checks whether each of several values is a member of a set.") {
            (value, words, _) throws(OperationError) in
            let members = try elements(value, .set)
            let places = Places(members, forQuestions: words.count)
            return .array(
                words.rest(1).map { .flag(places.place(of: $0, in: members) != nil) })
        },
        .writes("spop", -2, "set", "Removes and returns random members of a set.") {
            (value, words, context) throws(OperationError) in
            let count = words.count > 1 ? try words.count(1) : 1
            guard count >= 0 else {
                throw .notPositive
            }
            var members = try elements(value, .set)
            let places = Set(pick(count, of: members.count, context))
            let taken = members.indices.filter(places.contains).map {
                OperationReply.bytes(members[$0].name)
            }
            members = members.indices.filter { !places.contains($0) }.map { members[$0] }
            if !taken.isEmpty { store(members, .set, in: &value) }
            return words.count > 1 ? .set(taken) : taken.first ?? .null
        },
        .reads("srandmember", -2, "set", "Returns random members of a set.") {
            (value, words, context) throws(OperationError) in
            let members = try elements(value, .set)
            let count = words.count > 1 ? try pickCount(words) : 1
            let picked = pick(count, of: members.count, context).map {
                OperationReply.bytes(members[$0].name)
            }
            return words.count > 1 ? .array(picked) : picked.first ?? .null
        },
        .reads("sscan", -3, "set", "Iterates over the members of a set.") {
            (value, words, _) throws(OperationError) in
            try scan(try elements(value, .set), words) { [.bytes($0.name)] }
        },
    ]
}
