import GrepvineDistCore

extension Operation {
    /// The commands that read or write hash fields and also change their expiry or delete them.
    static let hashFields: [OperationCommand] = [
        .writes(
            "hsetex", -6, "hash", "Sets hash fields and, optionally, their expiry."
        ) {
            (value, words, context) throws(OperationError) in
            var fields = try fields(value, context)
            var (condition, keeps, expiry): (String?, Bool, WallTime?) = (nil, false, nil)
            var index = 1
            while try words.option(index) != "FIELDS" {
                let option = try words.option(index)
                switch option {
                case "FNX", "FXX": condition = option
                case "KEEPTTL": keeps = true
                case "EX", "PX", "EXAT", "PXAT":
                    index += 1
                    expiry = try ExpiryWords.time(
                        option, try words.integer(index), context.now, command: words.name)
                default: throw .syntax
                }
                index += 1
            }
            let pairs = try behindFields(words, index, each: 2)
            let names = stride(from: 0, to: pairs.count, by: 2).map { pairs[$0] }
            let known = Set(fields.map(\.name))
            let isMet =
                condition.map { condition in
                    names.allSatisfy { known.contains($0) == (condition == "FXX") }
                } ?? true
            guard isMet else { return .flag(false) }
            var places = Places(fields, forQuestions: names.count)
            for (name, text) in zip(
                names, stride(from: 1, to: pairs.count, by: 2).map { pairs[$0] })
            {
                let place = places.place(of: name, in: fields)
                let kept = keeps ? place.flatMap { fields[$0].expiry } : expiry
                if let place {
                    fields[place] = Element(name, text, expiry: kept)
                } else {
                    places.note(name, at: fields.count)
                    fields.append(Element(name, text, expiry: kept))
                }
            }
            store(fields, .hash, in: &value)
            return .flag(true)
        },
        .writes(
            "hgetex", -5, "hash", "Returns the values of hash fields and optionally sets or removes their expiry."
        ) {
            (value, words, context) throws(OperationError) in
            var fields = try fields(value, context)
            let option = try words.option(1)
            var (index, expiry): (Int, WallTime?) = (1, nil)
            switch option {
            case "FIELDS": break
            case "PERSIST": index = 2
            case "EX", "PX", "EXAT", "PXAT":
                index = 3
                expiry = try ExpiryWords.time(
                    option, try words.integer(2), context.now, command: words.name)
            default: throw .syntax
            }
            let names = try behindFields(words, index)
            let places = Places(fields, forQuestions: names.count)
            let found = names.map { places.place(of: $0, in: fields) }
            let replies = found.map { reply($0.map { fields[$0] }) }
            if index > 1, value != nil {
                for place in found.compactMap(\.self) { fields[place].expiry = expiry }
                store(fields, .hash, in: &value)
            }
            return .array(replies)
        },
        .writes("hgetdel", -5, "hash", "Returns the values of hash fields and deletes the fields.") {
            (value, words, context) throws(OperationError) in
            var fields = try fields(value, context)
            let names = try behindFields(words, 1)
            let places = Places(fields, forQuestions: names.count)
            let replies = names.map { reply(places.place(of: $0, in: fields).map { fields[$0] }) }
            let gone = Set(names)
            fields.removeAll { gone.contains($0.name) }
            if value != nil { store(fields, .hash, in: &value) }
            return .array(replies)
        },
    ]

    /// Returns the arguments after `FIELDS NUMFIELDS` at index `start`, and checks that their
    /// number matches.
    static func behindFields(
        _ words: Arguments, _ start: Int, each: Int = 1
    ) throws(OperationError) -> [[UInt8]] {
        guard try words.option(start) == "FIELDS" else { throw .syntax }
        let count = try words.count(start + 1)
        let rest = Array(words.rest(start + 2))
        guard count > 0, count <= rest.count, count * each == rest.count else {
            throw OperationError(
                text: "ERR The `numfields` parameter must match the number of arguments")
        }
        return rest
    }
}
