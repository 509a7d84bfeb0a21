import type { Availability } from './availability.ts';
import type { DeviceParts } from './device-parts.ts';
import type { PoolAssignment } from './pool-watch.ts';

/** The one place where a session learns that an admin has changed its device's pools, trust or name, or the rules of the pools. */
export function reassign(parts: DeviceParts, availability: Availability, assignment: PoolAssignment, done: () => void): void {
  const { context, args, id, status, downlink, erasures, inference, attempts } = parts;
  const before = status.gate;
  status.assign(assignment);
  const { gate, limits } = status;
  args.placement().assigned({ ...id, trusted: gate.trusted, membership: gate.membership });
  limits.tell(downlink.send);
  availability.applyVitals(limits.vitals(context.clock.wall()));
  args.placement().condition({ ...id, vitals: status.condition.vitals, load: status.load ?? 0 });
  inference.announce();
  const endsStages = gate.endsStagesOf(before) && inference.stages.held.length > 0;
  const hasLostWork = [attempts.evict(), inference.generations.evict(downlink.send), endsStages].includes(true);
  if (endsStages) inference.stages.evict('an admin has changed its pools or its trust');
  // Unsent commands may contain that work. They are dropped with the session, and the next one stops what the agent still has.
  if (hasLostWork && downlink.isBehind()) args.link.close('the pools or the trust of the device have changed');
  erasures.check(gate.membership);
  parts.peers.assigned();
  status.changed();
  evictAdopted(parts, done);
}

/** Stops the attempts from earlier sessions that the device may no longer have. Their jobs must be read first. */
export function evictAdopted({ context, args, attempts }: DeviceParts, done: () => void): void {
  const scopes = attempts.adoptedJobs.map(async (job) => [job, await args.pools.scopeOf(job)] as const);
  if (scopes.length === 0) return done();
  context.pipe(Promise.all(scopes), (result) => {
    if (result.ok) attempts.evict(new Map(result.value));
    else args.link.close('the grid cannot check the attempts of the device right now');
    done();
  });
}
