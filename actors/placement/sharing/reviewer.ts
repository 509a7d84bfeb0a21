import { modelsGivingWay, serversOf } from '#actors/services/scheduling/machine-ledger.ts';
import { mustLeave } from '#actors/services/scheduling/must-leave.ts';
import type { Timer } from '#runtime/actor/actor.ts';

import { claimantOf } from '../demand.ts';
import type { DeviceLinks } from '../device-links.ts';
import { charge, type FleetNode, withoutModels, without } from '../fleet-node.ts';
import type { PlaceableJob } from '../job-order.ts';
import type { PlacementContext, PlacementRef, SharesReport } from '../placement.protocol.ts';
import type { PlacementState } from '../placement.state.ts';
import { fits } from './reservations.ts';
import { SharingReview } from './review.ts';
import { interruptionBar } from './rights.ts';
import { personOf } from './shares.ts';
import type { Wait } from './waits.ts';

/** The most jobs of one probe. Each costs an SQL statement. */
const MAX_PROBED_JOBS = 32;
/** A review is followed by a rest of at least this many times its duration. */
const REST_FACTOR = 20;
/**
 * Coordinators make room one after another, each in the first half of a period of this many reviews. The others then learn the new shares.
 */
const REVIEWS_PER_PERIOD = 4;
/** A coordinator that has not reported for this long counts as having no machines. */
const REPORT_VALID_MS = 10_000;

/** Decides when a review runs, and sends its orders to the machines. */
export class Reviewer {
  /** The claim loop runs the review before its next round. */
  isDue = false;
  readonly #context: PlacementContext;
  readonly #placement: PlacementState;
  readonly #sessions: DeviceLinks;
  /** The jobs that `pause --now` has suspended. A lease that was under way may still arrive. */
  readonly paused = new Set<string>();
  #next: { readonly at: number; readonly timer: Timer } | undefined;
  #restMs = 0;
  /** The last report of each other coordinator, by its name. */
  readonly #reports = new Map<string, SharesReport & { readonly at: number }>();

  constructor(context: PlacementContext, placement: PlacementState, sessions: DeviceLinks) {
    this.#context = context;
    this.#placement = placement;
    this.#sessions = sessions;
  }

  /** Something has changed that may give waiting work a right to room. */
  soon(): void {
    const { jobs, held } = this.#placement;
    if (jobs.size > 0 || held.size > 0) this.#schedule(0);
  }

  /** Returns the waits to probe before `review`, new ones first. If there are none, the review has run. */
  begin(): Wait[] {
    const now = this.#placement.now();
    const dueWaits = (): Wait[] => [...this.#placement.waits.all()].filter(({ probeAt }) => probeAt <= now);
    this.isDue = false;
    if (dueWaits().length === 0) this.review([]);
    // One person's thousand new jobs must not delay another's.
    const ranked = [...Map.groupBy(dueWaits(), ({ shape }) => shape).values()].flatMap((ofShape) =>
      ofShape.map((wait, nth) => ({ wait, nth })),
    );
    ranked.sort((a, b) => a.wait.probes - b.wait.probes || a.nth - b.nth || a.wait.probeAt - b.wait.probeAt);
    return ranked.slice(0, MAX_PROBED_JOBS).map(({ wait }) => wait);
  }

  review(confirmed: readonly Wait[]): void {
    // A slow probe must not be followed by another before any round.
    this.isDue = false;
    const placement = this.#placement;
    const { clock } = this.#context;
    const startedAt = clock.now();
    for (const job of this.paused) this.suspendJob(job);
    const { collecting, granted } = placement.reservations;
    const reserved = [...collecting, ...granted];
    const review = new SharingReview(placement, {
      at: clock.wall(),
      confirmed: new Set(confirmed),
      mayTake: (job) => this.#mayMakeRoom(job),
    }).run();
    // The order of a release is repeated, because vitals do not show whether it has arrived.
    for (const node of new Set([...review.changed, ...granted.keys()])) this.sendOrders(node);
    this.#evictModels();
    const hasEndedAny = reserved.some(([node, before]) => collecting.get(node) !== before && granted.get(node) !== before);
    if (review.changed.size > 0 || hasEndedAny) placement.aside.retryStuck();
    // The store has by now learned of the suspensions, which may have freed quota.
    for (const { job } of granted.values()) placement.mayNeedAttempt(job.job);
    this.#restMs = REST_FACTOR * (clock.now() - startedAt);
    let nextAt = review.changed.size > 0 ? 0 : review.nextAt;
    for (const { probes, probeAt } of placement.waits.all()) if (probes === 0) nextAt = Math.min(nextAt, probeAt);
    if (nextAt < Infinity) this.#schedule(nextAt);
  }

  /** Displaces the attempts of a paused job. They resume once the job runs again. */
  suspendJob(job: string): { suspended: number; continuing: number } {
    const { held } = this.#placement;
    const all = held.ofJob(job);
    const suspended = all.filter(({ jobInfo }) => jobInfo.demand.mayInterrupt);
    const running = suspended.filter(({ displaced, queue }) => displaced === undefined && !queue?.waiting.size);
    for (const lease of running) held.displace(lease);
    for (const node of new Set(running.map((lease) => lease.node))) this.sendOrders(node);
    if (running.length > 0) this.#placement.aside.retryStuck();
    if (all.length === 0 && this.paused.has(job)) this.paused.delete(job);
    else this.paused.add(job);
    return { suspended: suspended.length, continuing: all.length - suspended.length };
  }

  /** A machine resumes these attempts by itself when its user leaves. Displaces those whose owners have no cores left by now. */
  keepWithinCores(node: FleetNode, resumed: readonly number[]): void {
    const { held, shares } = this.#placement;
    for (const lease of resumed.length === 0 ? [] : held.on(node)) {
      const { fence, jobInfo, displaced, queue } = lease;
      if (!resumed.includes(fence.seq) || displaced !== undefined || queue?.waiting.size || shares.allowsCores(jobInfo, 0)) continue;
      const runsAlone = shares.usedBy(personOf(jobInfo)).slots === 1;
      if (!runsAlone && interruptionBar(node, jobInfo.demand) === null) held.displace(lease, { cause: 'quota' });
    }
  }

  /** Repeats the orders if the machine's vitals show other displaced attempts, because an order may be lost. */
  compareOrders(node: FleetNode): void {
    const { held } = this.#placement;
    if (node.vitals.displaced === undefined && !held.displaced.has(node)) return;
    const ordered = new Set(held.ordersFor(node).suspended.map(({ seq }) => seq));
    const { displaced = [] } = node.vitals;
    if (displaced.length !== ordered.size || displaced.some((seq) => !ordered.has(seq))) this.sendOrders(node);
  }

  sendOrders(node: FleetNode): void {
    this.#sessions.refOf(node.device)?.displace(this.#placement.held.ordersFor(node));
    this.#sessions.claimsChanged([node.device]);
  }

  report(): SharesReport {
    const { nodes, shares, reservations } = this.#placement;
    // Coordinators order themselves by the id of their first device.
    const [rank] = nodes.keys();
    return { rank, groups: shares.local, granted: Array.from(reservations.granted.values(), ({ job }) => job.job) };
  }

  /** Reads the shares on the machines of the other coordinators. */
  readShares(others: ReadonlyMap<string, PlacementRef>): void {
    const { shares, jobs, held, now } = this.#placement;
    const apply = (): void => shares.setRemote([...this.#reports.values()].flatMap(({ groups }) => groups));
    for (const [name, { at }] of this.#reports) {
      if (others.has(name) && now() - at < REPORT_VALID_MS) continue;
      this.#reports.delete(name);
      apply();
    }
    // Shares matter only if at least two pieces of work compete.
    if (jobs.size + held.displaced.size < 2) return;
    for (const [name, other] of others) {
      this.#context.pipe(other.shares(undefined, { timeoutMs: REPORT_VALID_MS / 2 }), (report) => {
        if (report.ok) this.#reports.set(name, { ...report.value, at: now() });
        apply();
      });
    }
  }

  #mayMakeRoom({ job }: PlaceableJob): boolean {
    const reports = [...this.#reports.values()];
    const ranks = reports.flatMap(({ rank }) => rank ?? []);
    if (ranks.length === 0) return true;
    if (reports.some(({ granted }) => granted.includes(job))) return false;
    const [own = ''] = this.#placement.nodes.keys();
    const periods = this.#context.clock.wall() / (REVIEWS_PER_PERIOD * this.#placement.times.review);
    const currentHalfPeriod = Math.floor(2 * (periods % (ranks.length + 1)));
    const ownPeriod = ranks.filter((rank) => rank < own).length;
    return currentHalfPeriod === 2 * ownPeriod;
  }

  /** Asks the models of a machine to leave once nothing else is in the way of the work that waits for it. */
  #evictModels(): void {
    const { reservations, held } = this.#placement;
    for (const node of new Set([...reservations.granted.keys(), ...reservations.collecting.keys(), ...held.displaced.keys()])) {
      if (node.ledger.models.length === 0) continue;
      const lender = reservations.lendersOn(node).find((one) => !fits(node, one) && fits(withoutModels(node, one.demand), one));
      if (lender === undefined) continue;
      const claimant = claimantOf(lender.demand);
      const models = modelsGivingWay(node.ledger, claimant);
      // The device knows only memory, and a model server also holds cores.
      const servers = mustLeave(serversOf(node.ledger, models), (gone) => fits(without(node, [...models, ...gone]), lender)) ?? [];
      const claim = charge(without(node, [...models, ...servers]), lender.demand);
      this.#sessions.refOf(node.device)?.freeForJob({ claim, claimant, servers: servers.flatMap(({ serves }) => serves ?? []) });
    }
  }

  #schedule(notBefore: number): void {
    const now = this.#placement.now();
    const at = Math.max(notBefore, now + this.#placement.times.review, now + this.#restMs);
    if (this.#next !== undefined && this.#next.at <= at) return;
    this.#next?.timer.cancel();
    const timer = this.#context.after(Math.ceil(at - now), () => {
      this.#next = undefined;
      this.isDue = true;
      this.#context.self.turnEnded();
    });
    this.#next = { at, timer };
  }
}
