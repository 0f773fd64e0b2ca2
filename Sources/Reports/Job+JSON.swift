package import GrepvineDistCore
package import GrepvineJSON

/// The JSON form of a job, for `/v1/jobs` and `grepvine jobs --json`.
extension Job {
    /// Writes the members of the job's object.
    ///
    /// - Parameter now: The time of the report, at which a lease may have ended.
    package func writeMembers(to json: inout JSONWriter, at now: GrepvineTime) {
        json.member("id", id)
        json.member("kind", specification.kind)
        json.member("subject", subject)
        json.member("owner", owner.name)
        json.member("state", state.rawValue)
        json.member("created", createdAt.rfc3339)
        json.member("updated", updatedAt.rfc3339)
        json.members(
            of: counts, except: ["lines"],
            renaming: [
                "unreadable": "unreadable_values", "untested": "untested_values",
                "unrecognized": "unrecognized_values",
            ])
        if case .grep(let work) = specification {
            json.member("expected", work.expectedCount)
        } else {
            json.null("expected")
        }
        json.object("parts") { json in
            json.member("total", parts.count)
            json.member("done", doneParts)
            json.member("waiting", waitingParts(at: now))
            json.member("repeated", repeatedParts)
        }
        json.objects("workers", of: workers(at: now)) { json, worker in
            json.members(
                of: worker, except: ["counts"],
                renaming: ["isActive": "active", "doneParts": "parts_done"])
            json.member("applied", worker.counts.applied)
        }
        json.member("errors", encoding: errors)
    }
}
