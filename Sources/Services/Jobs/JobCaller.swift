import GrepvineDistCore

/// The sender of a request about jobs.
struct JobCaller {
    let owner: JobOwner
    let permissions: Permissions

    init(_ caller: Caller, epoch: UInt64) {
        let generation: UInt64? =
            switch caller.proof {
            case .builtIn: nil
            case .account(let generation) where caller.name != Account.defaultName: generation
            // The default user cannot be removed, so its generation does not matter.
            case .account, .anonymous, .none: 0
            }
        var owner = JobOwner(name: caller.name, generation: generation)
        owner.epoch = epoch
        self.owner = owner
        permissions = caller.permissions
    }

    var isAdministrator: Bool { permissions.denial(of: Operation(.allJobs)) == nil }

    func maySee(_ job: Job) -> Bool {
        isAdministrator
            || (owner.name == job.owner.name && owner.generation == job.owner.generation)
    }

    /// Returns the owner of a new job, with the keys that the job may reach.
    func owner(of specification: JobSpecification) throws(GrepvineError) -> JobOwner {
        if case .compact = specification, let denial = permissions.denial(of: Operation(.allJobs)) {
            throw denial.failure(user: owner.name)
        }
        guard case .grep(let work) = specification else { return owner }
        for rule in [CommandRule.grep, work.action.rule] {
            if let denial = permissions.denial(of: Operation(rule)) {
                throw denial.failure(user: owner.name)
            }
        }
        var owner = owner
        owner.searchScope = permissions.scope(for: .grep)
        owner.writeScope = permissions.scope(for: work.action.rule, access: .write)
        guard owner.writeScope?.entries.isEmpty != true else {
            throw AccessDenial.key([]).failure(user: owner.name)
        }
        return owner
    }
}

extension AccountTable {
    /// Returns whether the owner of a job still has all the rights with which it created the job.
    func authorizes(_ owner: JobOwner, to action: GrepJob.Action, at time: GrepvineTime) -> Bool {
        guard let generation = owner.generation else { return true }
        guard let entry = active(owner.name, at: time),
            owner.name == Account.defaultName || entry.account.generation == generation
        else { return false }
        func includes(_ current: KeyScope?, _ granted: KeyScope?) -> Bool {
            guard let current else { return true }
            return granted?.entries.allSatisfy(current.entries.contains) ?? false
        }
        return includes(entry.permissions.scope(for: .grep), owner.searchScope)
            && includes(entry.permissions.scope(for: action.rule, access: .write), owner.writeScope)
    }
}
