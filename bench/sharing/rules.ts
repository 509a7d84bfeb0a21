import type { ModelAttempt, ModelGrid, ModelJob, ModelMachine, Rule } from './model-grid.ts';
import { DAY, fits, MINUTE, weightOf } from './workload.ts';

/**
 * The rule of version 0.2.0 within a tenant: by priority, and then by age. If the first job is large, it reserves the machine that is
 * closest to fitting for a minute, then another one for twice as long, and so on.
 */
export function oldestFirst(grid: ModelGrid): Rule {
  let held: { readonly by: ModelJob; readonly machine: ModelMachine } | undefined;
  const waits = new Map<ModelJob, { seconds: number; readonly tried: Set<ModelMachine> }>();

  function reserve(by: ModelJob): void {
    const wait = waits.get(by) ?? { seconds: MINUTE, tried: new Set() };
    waits.set(by, wait);
    const able = grid.machines.filter(({ whole, isInUse }) => !isInUse && fits(by.job, whole));
    if (able.every((machine) => wait.tried.has(machine))) wait.tried.clear();
    const resource = by.job.gpus > 0 ? 'gpus' : 'cores';
    const [machine] = able.filter((one) => !wait.tried.has(one)).sort((a, b) => b.free[resource] - a.free[resource]);
    if (machine === undefined) return;
    const reservation = { by, machine };
    held = reservation;
    grid.after(wait.seconds, () => {
      if (held !== reservation) return;
      held = undefined;
      wait.seconds *= 2;
      wait.tried.add(machine);
      place();
    });
  }

  function startOne(): boolean {
    for (const [position, head] of grid.heads().entries()) {
      const machine = grid.bestFit(head.job, held?.by === head ? undefined : held?.machine);
      if (machine === undefined && position === 0 && held === undefined && weightOf(head.job) > 1) reserve(head);
      if (machine === undefined) continue;
      grid.start(head, machine);
      waits.delete(head);
      if (held?.by === head) held = undefined;
      return true;
    }
    return false;
  }

  function place(): void {
    if (held?.machine.isInUse === true) held = undefined;
    while (startOne());
  }

  return place;
}

/** The defaults in HTCondor's manual, under its names. */
const PRIORITY_HALFLIFE = DAY;
const NEGOTIATOR_INTERVAL = 60;
const NEGOTIATOR_MIN_INTERVAL = 5;
const CLAIM_WORKLIFE = 20 * MINUTE;
const BEST_PRIORITY = 0.5;

/**
 * "User Priorities and Negotiation" in HTCondor's manual, without preemption and without draining. A user's priority follows their usage.
 * Each negotiation serves the users in that order, up to slices that are inversely proportional to it, and then divides the remainder in
 * the same way. A young claim runs its user's next job of the same size. In HTCondor's favour, each submission starts a negotiation.
 */
export function htcondor(grid: ModelGrid): Rule {
  const priorities = new Map<string, number>();
  const priorityOf = (person: string): number => priorities.get(person) ?? BEST_PRIORITY;
  const claimedAt = new WeakMap<ModelAttempt, number>();
  let negotiatedAt = 0;
  let next = grid.after(0, negotiate);

  function negotiate(): void {
    const kept = 0.5 ** ((grid.now - negotiatedAt) / PRIORITY_HALFLIFE);
    for (const [person, used] of grid.usage) priorities.set(person, Math.max(BEST_PRIORITY, kept * priorityOf(person) + (1 - kept) * used));
    negotiatedAt = grid.now;
    next = grid.after(NEGOTIATOR_INTERVAL, negotiate);
    for (let isFirst = true; spin(isFirst); isFirst = false);
  }

  /** The first spin divides the whole pool, and later ones what is free. Returns false once no job fits. */
  function spin(isFirst: boolean): boolean {
    const heads = grid.heads();
    const fitting = heads.filter(({ job }) => grid.bestFit(job) !== undefined);
    if (fitting.length === 0) return false;
    const running = [...grid.usage].flatMap(([person, used]) => (isFirst && used > 0 ? person : []));
    const people = [...new Set([...(isFirst ? heads : fitting).map(({ job }) => job.person), ...running])];
    const resource = fitting.some(({ job }) => job.gpus > 0) ? 'gpus' : 'cores';
    const pie = grid.machines.reduce((sum, { whole, free, isInUse }) => sum + (isInUse ? 0 : (isFirst ? whole : free)[resource]), 0);
    const parts = people.reduce((sum, person) => sum + 1 / priorityOf(person), 0);
    for (const person of people.sort((a, b) => priorityOf(a) - priorityOf(b)))
      serve(person, pie / priorityOf(person) / parts - (isFirst ? (grid.usage.get(person) ?? 0) : 0));
    return true;
  }

  function serve(person: string, slice: number): void {
    for (let left = slice; left > 0;) {
      const head = grid.heads().find(({ job }) => job.person === person && grid.bestFit(job) !== undefined);
      const machine = head && grid.bestFit(head.job);
      if (head === undefined || machine === undefined) return;
      claimedAt.set(grid.start(head, machine), grid.now);
      left -= weightOf(head.job);
    }
  }

  return ({ submitted, ended }) => {
    if (submitted !== undefined) {
      next.cancel();
      next = grid.after(Math.max(0, negotiatedAt + NEGOTIATOR_MIN_INTERVAL - grid.now), negotiate);
    }
    const since = ended && claimedAt.get(ended);
    if (ended === undefined || since === undefined || grid.now - since >= CLAIM_WORKLIFE) return;
    const head = grid.heads().find(({ job, size }) => job.person === ended.of.job.person && size === ended.of.size);
    if (head !== undefined) claimedAt.set(grid.start(head, ended.machine), since);
  };
}
