import type { FleetNode } from '#actors/placement/fleet-node.ts';
import type { LeaseEntry, PendingAssignment } from '#actors/placement/lease.ts';
import type { PlacementState } from '#actors/placement/placement.state.ts';
import { jobParty, personOf } from '#actors/placement/sharing/shares.ts';
import type { ResourceClaim } from '#actors/services/scheduling/machine-ledger.ts';

/** Fractions of cores do not add up exactly. */
const TOLERANCE = 1e-6;
/** The claims that placement chose to grant, and their leases. A session may bring attempts beyond its machine's capacity. */
const granted = new WeakSet<ResourceClaim | LeaseEntry>();

const sumOf = <T>(list: readonly T[], amountOf: (one: T) => number): number => list.reduce((sum, one) => sum + amountOf(one), 0);
const claimsOf = (holders: readonly { claim: ResourceClaim | null }[]): ResourceClaim[] => holders.flatMap(({ claim }) => claim ?? []);

/** What does not add up in placement's accounts. Call it at every commit, so that it sees each provisional assignment. */
export function ledgerViolations(placement: PlacementState | undefined): string[] {
  if (placement === undefined) return [];
  const leases = placement.held.all().filter(({ vacated }) => !vacated);
  const assigned = placement.provisional.filter(({ claim }) => claim !== null);
  for (const claim of claimsOf(assigned)) granted.add(claim);
  for (const lease of leases) if (lease.claim !== null && granted.has(lease.claim)) granted.add(lease);
  const leasesOn = Map.groupBy(leases, ({ node }) => node);
  const assignedOn = Map.groupBy(assigned, ({ node }) => node);
  const violations = [...ofShares(placement, [...leases, ...assigned])];
  for (const node of placement.nodes.values())
    for (const text of ofMachine(node, leasesOn.get(node) ?? [], assignedOn.get(node) ?? [])) violations.push(`${node.device}: ${text}`);
  for (const node of leasesOn.keys())
    if (placement.nodes.get(node.device) !== node) violations.push(`an ended session of ${node.device} has leases`);
  return violations;
}

function* ofMachine(node: FleetNode, leases: readonly LeaseEntry[], assigned: readonly PendingAssignment[]): Generator<string> {
  const { ledger } = node;
  const shards = [...ledger.shards];
  const held = claimsOf([...leases, ...assigned]);
  if (held.length !== shards.length || shards.some((claim) => !held.includes(claim)))
    yield `the ${shards.length} claims of shards are not those of its ${held.length} leases and assignments`;

  const running = leases.filter((lease) => lease.displaced === undefined && lease.queue?.waiting.has(lease) !== true);
  const chosen = claimsOf([...running.filter((lease) => granted.has(lease)), ...assigned]);
  yield* equal('slots', node.slots - node.freeSlots, running.length + assigned.length);
  yield* within('slots', chosen.length, node.slots);
  const cores = sumOf(chosen, (claim) => claim.cores);
  yield* within('cores', cores, node.cores);
  for (const name of ['cores', 'diskMiB', 'inputMiB'] as const) {
    const sum = sumOf(shards, (claim) => claim[name] ?? 0);
    yield* equal(name, ledger[name], sum);
  }

  for (const [at, { use, totalMiB }] of [...node.gpus, { use: ledger.main, totalMiB: node.memoryMiB }].entries()) {
    const name = use === ledger.main ? 'MiB of main memory' : `MiB of GPU ${at}`;
    const partOf = (claim: ResourceClaim): number =>
      (use === ledger.main ? claim : claim.gpus.find(({ index }) => index === at))?.memoryMiB ?? 0;
    yield* equal(`${name} for shards`, use.shardsMiB, sumOf(shards, partOf));
    yield* equal(`${name} for models`, use.modelsMiB, sumOf(ledger.models, partOf));
    yield* within(name, Math.floor(sumOf([...chosen, ...ledger.models], partOf)), totalMiB);
  }
}

function* ofShares({ shares }: PlacementState, holders: readonly (LeaseEntry | PendingAssignment)[]): Generator<string> {
  for (const { shareEntry, claim } of holders) {
    if (shareEntry !== undefined) yield* equal(`cores in a share of ${shareEntry.job.job}`, shareEntry.usage.cores, claim?.cores ?? 0);
    if (shareEntry?.usage.slots === 1)
      yield* equal(`MiB in a share of ${shareEntry.job.job}`, shareEntry.usage.memoryMiB, claim?.memoryMiB ?? 0);
  }
  for (const group of shares.local) {
    const shareEntries = holders.flatMap(({ shareEntry }) => (shareEntry?.group === group ? shareEntry : []));
    const parts = shareEntries.flatMap(({ job, usage }) =>
      [job.tenant, personOf(job), jobParty(job.job)].map((party) => ({ party, usage })),
    );
    const byParty = Map.groupBy(parts, ({ party }) => party);
    for (const party of new Set([...byParty.keys(), ...group.used.keys()])) {
      for (const name of ['slots', 'cores', 'memoryMiB', 'gpus'] as const) {
        const sum = sumOf(byParty.get(party) ?? [], ({ usage }) => usage[name]);
        yield* equal(`${name} in the share of ${party}`, group.used.get(party)?.[name] ?? 0, sum);
      }
    }
  }
}

function equal(what: string, counted: number, listed: number): string[] {
  return Math.abs(counted - listed) <= TOLERANCE ? [] : [`${counted} ${what} are counted, but the entries add up to ${listed}`];
}

function within(what: string, amount: number, capacity: number): string[] {
  return amount <= capacity + TOLERANCE ? [] : [`${amount} of ${capacity} ${what} were granted`];
}
