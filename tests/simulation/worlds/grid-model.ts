import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import type { VirtualHost } from '#runtime/simulation/virtual-host.ts';
import type { MemoryDatabase } from '#tests/support/memory-store/memory-store.ts';
import type { SimulatedAgent } from '#tests/support/simulated-agent.ts';
import type { SimulatedCoordinator } from '#tests/support/simulated-coordinator.ts';
import type { SimulatedNetwork } from '#tests/support/simulated-network.ts';
import type { SimulatedPresence } from '#tests/support/simulated-presence.ts';
import type { Trace } from '#tests/support/simulation-trace.ts';
import type { VirtualProcess } from '#tests/support/virtual-process.ts';

import type { GridPromises } from './grid-invariants.ts';
import type { PlannedJob } from './grid-plan.ts';
import type { RoomPromises } from './grid-room.ts';
import type { SealPromises } from './grid-seals.ts';
import type { VotePromises } from './grid-votes.ts';
import type { Violations } from './world.ts';

/** The current behaviour of the database and the object store. */
export interface Weather {
  /** Share of transactions that fail, before or after their commit. */
  failures: number;
  /** The server is unavailable. */
  down: boolean;
  /** The maximum duration of a statement, in ms. */
  statementMs: number;
  diskFull: boolean;
  /** The address of a coordinator that does not reach the server. */
  unreachableFrom: string | null;
}

/** A deployment, in place of the planned jobs. */
export interface Workload {
  readonly partition: number;
  readonly shardsPerJob: number | undefined;
  replyTimes(): readonly number[];
  compute(command: AttemptSpec, agent: VirtualProcess): Promise<Uint8Array>;
  committed(method: string): void;
  failedOver(): void;
}

/** The whole grid in one process, with its faults and its invariant checks. */
export interface Grid {
  readonly host: VirtualHost;
  readonly network: SimulatedNetwork;
  readonly database: MemoryDatabase;
  readonly agents: readonly SimulatedAgent[];
  readonly promises: GridPromises;
  readonly seals: SealPromises;
  readonly votes: VotePromises;
  readonly room: RoomPromises;
  readonly workload?: Workload | undefined;
  readonly weather: Weather;
  readonly trace: Trace;
  /** The plan's random stream. It is separate from the host's, so that more draws from one do not change the other. */
  readonly chance: () => number;
  /** By address. A dead coordinator stays until its next incarnation replaces it. */
  readonly coordinators: Map<string, SimulatedCoordinator>;
  readonly presence: SimulatedPresence;
  /** What happens to a coordinator in the instant after a commit of its own. */
  strike: ((coordinator: SimulatedCoordinator, method: string) => void) | null;
  /** All faults have stopped. */
  healed: boolean;
  /** The run has ended, and nothing new is started. */
  over: boolean;
  failedOverAt: number;
  /** The database's machine, for its clock. */
  readonly calendar: VirtualProcess;
  /** When that clock was last set. */
  skewedAt: number;
  /** Whether a failover may lose commits. */
  losesCommits: boolean;
  /** Jobs that a failover rolled back. The client submits each again, and it gets its id back but not its attempts. */
  readonly forgottenJobs: Set<string>;
  /** Signatures of votes that a failover rolled back. Their acknowledgements may still be in flight. */
  readonly forgottenVotes: Set<string>;
  /** Commits that precede the run and are never lost. */
  safeCommits: number;
  /** Starts what listens at this address, unless it runs. */
  startCoordinator(address: string): void;
}

/** The coordinator that a client reaches. */
export function anyOf({ coordinators, host }: Grid): SimulatedCoordinator | undefined {
  const all = [...coordinators.values()];
  return all[Math.floor(host.random() * all.length)];
}

/** Replaces the random faults of a run. */
export interface FaultPlan {
  readonly coordinators: number;
  /** Further link features of all agents. */
  readonly features?: string[];
  /** Replaces the planned jobs. No machine lies then. */
  jobs?(planned: readonly PlannedJob[]): PlannedJob[];
  /** Rejects if the attempt fails on this machine. */
  failure?(grid: Grid, machine: number, command: AttemptSpec): Promise<never> | undefined;
  /** Returns the time within which the faults begin. */
  schedule(grid: Grid): number;
  /** Called when the work has ended. */
  finish(grid: Grid, violations: Violations): Promise<void>;
}
