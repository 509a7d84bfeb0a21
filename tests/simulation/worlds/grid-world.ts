import type { AttemptSpec, VoteMessage } from '#contract/agent/agent-link.ts';
import { maxErrorOf } from '#contract/jobs/spec/trust.ts';
import { fenceText } from '#contract/primitives.ts';
import type { Receipt } from '#contract/receipts/receipt.ts';
import { pause } from '#runtime/actor/pause.ts';
import type { System } from '#runtime/actor/system.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { generateKeyPair, type KeyPair } from '#runtime/identity/keys.ts';
import { seededRandom } from '#runtime/simulation/random.ts';
import { virtualHost, type VirtualHost } from '#runtime/simulation/virtual-host.ts';
import { createMemoryDatabase } from '#tests/support/memory-store/memory-store.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';
import { buildModule } from '#tests/support/module-builder.ts';
import { receiptsOf as allReceipts } from '#tests/support/receipts-of.ts';
import { SimulatedAgent } from '#tests/support/simulated-agent.ts';
import { SimulatedCoordinator } from '#tests/support/simulated-coordinator.ts';
import { SimulatedNetwork } from '#tests/support/simulated-network.ts';
import { SimulatedPresence } from '#tests/support/simulated-presence.ts';
import { createTrace, type Trace } from '#tests/support/simulation-trace.ts';
import { virtualProcess } from '#tests/support/virtual-process.ts';

import {
  believing,
  chained,
  driftFor,
  lateCommands,
  partitionsFor,
  queueing,
  quotaFor,
  scheduleAbsence,
  scheduleBlindness,
  scheduleCalendar,
  scheduleRepeats,
} from './grid-chain.ts';
import { colleaguesJobs, pauseAndResume, SHORT_WAITS } from './grid-crowd.ts';
import { scheduleFaults } from './grid-faults.ts';
import { GridPromises } from './grid-invariants.ts';
import { anyOf, type FaultPlan, type Grid, type Weather, type Workload } from './grid-model.ts';
import { paceFor } from './grid-pace.ts';
import { compute, planJobs, rightOutput, type PlannedJob } from './grid-plan.ts';
import { RoomPromises, SLOTS } from './grid-room.ts';
import { SealPromises } from './grid-seals.ts';
import { VotePromises } from './grid-votes.ts';
import { asOpenJob, OpenJobClient } from './open-job-client.ts';
import { Violations, type Outcome, type World, type WorldOptions } from './world.ts';

/** After the faults stop, everything must finish within this time. */
const TIMEOUT_MS = 240_000;
const STEP_MS = 100;
const RESUBMIT_MS = 700;
const RESTART_MS = 1_000;
const RECEIPT_TRIES = 10;
/** The maximum time to open an object. Other work runs meanwhile. */
const READ_MS = 2;
const MODULE = buildModule();

/** A few jobs, some with dependencies, on a few machines, with random faults for a while. */
export const gridWorld: World = (seed, options) => playJobs(seed, false, options);

/** The same machines and faults with open jobs, whose clients append shards and receive results meanwhile. */
export const openJobsWorld: World = (seed, options) => playJobs(seed, true, options);

export async function playJobs(seed: number, isOpen: boolean, { keep = 0 }: WorldOptions = {}, plan?: FaultPlan): Promise<Outcome> {
  const host = virtualHost(seed, { isolated: true });
  const chance = seededRandom(seed ^ 0x5eed);
  const violations = new Violations();
  const trace = createTrace(() => host.clock.now(), keep);
  const { grid, jobs } = await raise(host, { seed, isOpen, plan, chance, violations, trace });
  const clients = jobs.filter(({ spec }) => spec.open !== undefined).map((job) => new OpenJobClient(grid, job, violations));
  const faultsMs = plan?.schedule(grid) ?? scheduleAllFaults(grid, seed);

  const start = host.clock.now();
  const jobOf = (id: string) => grid.database.tables.jobs.get(id);
  const isOver = (): boolean =>
    grid.healed &&
    grid.room.isSettled &&
    jobs.every((job) => grid.seals.isAtEnd(job)) &&
    clients.every(({ hasEnded }) => hasEnded) &&
    grid.agents.every(({ disk }) => disk.votes.size === 0);
  const untilOver = async (): Promise<void> => {
    while (!violations.any && !isOver() && host.clock.now() - start < faultsMs + TIMEOUT_MS) await step(grid);
  };
  const comeToEnd = async (): Promise<void> => {
    await untilOver();
    if (violations.any) return;
    for (const planned of jobs) {
      if (grid.seals.isAtEnd(planned)) continue;
      const { id } = planned;
      const job = jobOf(id);
      const shards = job?.shards.map(({ state, wanted }) => `${state}(${wanted})`).join(' ');
      violations.add(
        `job ${id} is ${job?.row.state ?? 'missing'} at the end: ${shards ?? job?.row.reason ?? 'no shards'}${job?.row.reason ? `, ${job.row.reason}` : ''}`,
      );
    }
    for (const { id, disk } of grid.agents)
      if (disk.votes.size > 0) violations.add(`${id} still waits for the acknowledgement of ${disk.votes.size} votes`);
  };
  await comeToEnd();
  const last = jobs.findLast(({ id }) => jobOf(id)?.row.state === 'done');
  if (!violations.any && last !== undefined) {
    const since = host.clock.now();
    const receipts = await receiptsOf(grid, last.id, untilOver);
    // A failover meanwhile rolled back some of the data that they were read from, or the whole job.
    if (grid.failedOverAt < since) grid.seals.receipts(last.id, receipts);
    else await comeToEnd();
  }
  for (const client of clients) client.end();
  grid.votes.end();
  await plan?.finish(grid, violations);
  return endRun(grid, violations, start);
}

export async function step({ host, room, agents }: Grid): Promise<void> {
  await host.advance(STEP_MS);
  room.check(agents, host.clock.now());
}

/** Returns the time for which faults occur. */
export function scheduleAllFaults(grid: Grid, seed: number): number {
  const faultsMs = 2_000 + grid.chance() * 8_000;
  scheduleFaults(grid, faultsMs);
  scheduleAbsence(grid, seed, faultsMs);
  scheduleRepeats(grid, seed, faultsMs);
  scheduleCalendar(grid, seed, faultsMs);
  scheduleBlindness(grid, seed);
  return faultsMs;
}

/** Makes the last checks, and ends all processes. */
export async function endRun(grid: Grid, violations: Violations, start: number): Promise<Outcome> {
  const { host, trace } = grid;
  grid.promises.end();
  const events = grid.room.end();
  grid.over = true;
  for (const agent of grid.agents) agent.crash(true);
  for (const coordinator of grid.coordinators.values()) coordinator.crash(true);
  await host.settle();
  const { transactions, lockedRows } = grid.database.busy;
  if (transactions + lockedRows > 0) violations.add(`${transactions} transactions and ${lockedRows} locks are left behind`);
  const outcome: Outcome = {
    hash: trace.hash,
    steps: trace.length + grid.network.delivered,
    virtualMs: host.clock.now() - start,
    events,
    violations: violations.list,
    recent: trace.recent,
  };
  return outcome;
}

/** As a client reads them, or none after a timeout. A late failover may roll back the job's end, which is then reached again. */
async function receiptsOf(grid: Grid, id: string, untilOver: () => Promise<void>): Promise<readonly Receipt[]> {
  const answer: { receipts: readonly Receipt[] | null } = { receipts: null };
  for (let tries = 0; answer.receipts === null && tries < RECEIPT_TRIES; tries++) {
    await untilOver();
    const coordinator = anyOf(grid);
    coordinator?.process.enter(
      () =>
        void (coordinator.jobService && allReceipts(coordinator.jobService, id))?.then(
          (found) => (answer.receipts = found),
          (error: unknown) => grid.trace.note(`receipts of ${id}: ${String(error)}`),
        ),
    );
    for (let waited = 0; answer.receipts === null && waited < RESTART_MS; waited += STEP_MS) await grid.host.advance(STEP_MS);
  }
  return answer.receipts ?? [];
}

interface Stage {
  readonly seed: number;
  readonly isOpen: boolean;
  readonly workload?: Workload;
  readonly plan?: FaultPlan | undefined;
  readonly chance: () => number;
  readonly violations: Violations;
  readonly trace: Trace;
}

/** Everything is set up, and the run starts. */
export async function raise(
  host: VirtualHost,
  { seed, isOpen, workload, plan, chance, violations, trace }: Stage,
): Promise<{ grid: Grid; jobs: readonly PlannedJob[] }> {
  const random = (length: number): Uint8Array => Uint8Array.from({ length }, () => Math.floor(host.random() * 256));
  const database = createMemoryDatabase({ randomBytes: random, history: 60 });
  const network = new SimulatedNetwork(host);
  const objects = memoryObjects();
  const key = generateKeyPair(random);
  /** In some runs one machine returns wrong results. Every shard then needs two equal votes. */
  const lies = chance() < 0.2 && plan?.jobs === undefined;
  const machines = lies ? 4 : 2 + Math.floor(chance() * 3);
  const module = objects.keep(MODULE);
  const planned = planJobs(seed, chance, { module, maxQuorum: 2, minQuorum: lies ? 2 : 1 });
  const work = queueing(seed, planned);
  const own = workload ? [] : isOpen ? work.jobs.map(asOpenJob) : (plan?.jobs?.(work.jobs) ?? believing(seed, chained(seed, work.jobs)));
  const crowd = colleaguesJobs(seed, { slots: machines * SLOTS, quorum: lies ? 2 : 1, module: isOpen || workload ? undefined : module });
  const jobs = [...crowd, ...own];
  const { epochs } = database.tables;
  const partitions = partitionsFor(seed, jobs, epochs.keys());
  for (const partition of epochs.keys()) if (!partitions.has(partition) && partition !== workload?.partition) epochs.delete(partition);
  const right = (job: string, index: number): string => sha256Hex(rightOutput(jobs, job, index));
  const quota = quotaFor(seed);
  const promises = new GridPromises(violations, database, { lies, right, quota });
  const seals = new SealPromises(violations, database, { jobs, right });
  const votes = new VotePromises(violations, database, () => host.clock.now());
  const room = new RoomPromises(violations, database, trace);
  const weather: Weather = { failures: 0, down: false, statementMs: 2, diskFull: false, unreachableFrom: null };
  const onEnd = (system: System): void => promises.balanced(system);
  const presence = new SimulatedPresence(host.clock);
  const coordinators = plan?.coordinators ?? (chance() < 0.4 ? 1 : chance() < 0.5 ? 2 : 3);
  const addresses = Array.from({ length: coordinators }, (_, n) => `grid-${n + 1}`);
  const hearLate = lateCommands();
  const drift = driftFor(seed);
  const calendar = virtualProcess(host, 'database');
  let runs = 0;

  /** The database shows what the agent was told. */
  function onSettled(agent: SimulatedAgent, vote: VoteMessage, isAccepted: boolean): void {
    const onRecord = database.tables.jobs.get(vote.job)?.votes ?? [];
    const counts = onRecord.some((one) => one.refusal === null && one.signature === vote.signature);
    const refused = onRecord.some((one) => one.refusal !== null && one.signature === vote.signature);
    trace.note(
      `${agent.id} forgets ${fenceText(vote.fence)}${counts ? '' : `, refused: ${onRecord.findLast((one) => one.signature === vote.signature)?.refusal}`}`,
    );
    const forgotten = grid.forgottenVotes.has(vote.signature);
    const ofFormerLife = grid.forgottenJobs.has(vote.job) && !database.tables.attempts.has(fenceText(vote.fence));
    if (!counts && !refused && !forgotten && !ofFormerLife && database.tables.jobs.has(vote.job))
      violations.add(`${agent.id} was told to forget its vote ${fenceText(vote.fence)}, which is not stored`);
    if (counts || isAccepted) votes.acknowledged(agent.id, vote, !counts);
    else votes.refused(agent.id, vote);
  }

  function newAgent(index: number, agentKey: KeyPair): SimulatedAgent {
    const agent: SimulatedAgent = new SimulatedAgent(`dev-${String.fromCharCode(97 + index).repeat(10)}`, agentKey, {
      host,
      network,
      random,
      drift,
      serverKey: key.publicKey,
      ...(plan?.features && { capabilities: { features: plan.features } }),
      ...(isOpen && { capabilities: { kinds: ['process'] } }),
      ...(workload && { capabilities: { kinds: ['process'] } }),
      replyTimes: workload && (() => workload.replyTimes()),
      // Like a DNS name that resolves to all coordinators.
      address: () => addresses[Math.floor(host.random() * addresses.length)] ?? 'nowhere',
      attempt: {
        compute(command: AttemptSpec) {
          if (lies && index === 0) return new TextEncoder().encode(`a lie ${host.random()}`);
          if (crowd.some(({ id }) => id === command.job)) return compute(jobs, command);
          return workload && agent.process
            ? workload.compute(command, agent.process)
            : (plan?.failure?.(grid, index, command) ?? compute(jobs, command));
        },
        durationMs({ job }) {
          const shardMs = crowd.find(({ id }) => id === job)?.shardMs;
          if (shardMs !== undefined) return shardMs * (0.75 + host.random() / 2);
          return workload ? 1 + host.random() ** 2 * 300 : work.durationMs(host.random());
        },
        async upload(bytes, put) {
          await pause(host, 1 + host.random() * 20);
          if (weather.diskFull) throw new Error('507 insufficient storage');
          objects.upload(bytes, put);
        },
      },
      onObeyed(agent, command) {
        trace.note(`${agent.id} obeys ${fenceText(command.fence)} for shard ${command.shard}`);
        promises.obeyed(agent.id, command);
        seals.obeyed(agent.id, command);
        votes.obeyed(agent.id, command);
        if (agent.system !== null) promises.balanced(agent.system);
        hearLate(agent, command);
      },
      onSettled,
      onMessage: (agent, message) => room.received(agent, message),
      onRecalled(agent, vote) {
        trace.note(`${agent.id} sends ${fenceText(vote.fence)} again`);
        votes.sentAgain(agent.id, vote);
      },
      onEnd,
    });
    return agent;
  }

  const grid: Grid = {
    host,
    network,
    database,
    promises,
    seals,
    votes,
    room,
    workload,
    weather,
    trace,
    chance,
    agents: Array.from({ length: machines }, (_, index) => newAgent(index, generateKeyPair(random))),
    coordinators: new Map(),
    presence,
    strike: null,
    healed: false,
    over: false,
    failedOverAt: -Infinity,
    calendar,
    skewedAt: -Infinity,
    losesCommits: true,
    forgottenJobs: new Set(),
    forgottenVotes: new Set(),
    safeCommits: 0,
    startCoordinator(address) {
      if (grid.over || (grid.coordinators.get(address)?.process.state ?? 'dead') !== 'dead') return;
      const coordinator: SimulatedCoordinator = new SimulatedCoordinator(`${address}.${(runs += 1)}`, address, {
        host,
        network,
        database,
        databaseClock: calendar.host.clock,
        objects: {
          ...objects,
          hasRoom: async () => !weather.diskFull,
          async open(sha256) {
            await pause(coordinator.process.host, host.random() * READ_MS);
            return objects.open(sha256);
          },
        },
        presence,
        key,
        random,
        drift,
        deployments: workload,
        waitTimes: crowd.length > 0 ? SHORT_WAITS : undefined,
        paceOf: (one) => paceFor(one, () => grid),
        onCrash: (one, { path, error }) => trace.note(`${one.name}: ${path} crashed: ${String(error)}`),
        onEnd,
      });
      grid.coordinators.set(address, coordinator);
      trace.note(`${coordinator.name} starts`);
      coordinator.boot().catch((error: unknown) => {
        if (coordinator.process.state === 'dead') return;
        // Like the real one, it exits and is restarted.
        trace.note(`${coordinator.name} does not start: ${String(error)}`);
        coordinator.crash(false);
        host.scheduler.after(RESTART_MS, () => grid.startCoordinator(address));
      });
    },
  };

  const { store } = database.connect();
  for (const {
    id,
    key: { publicKey },
  } of grid.agents) {
    const trusted = workload
      ? !lies || id !== grid.agents[0]?.id
      : id === grid.agents.at(-1)?.id && jobs.some(({ spec }) => maxErrorOf(spec) !== null);
    await store.createEnrolmentToken({ hash: id, name: id, uses: 1, expiresAt: Infinity, createdAt: 0, trusted });
    await store.enrol(id, { id, name: id, publicKey }, 1);
  }
  if (quota !== null) await store.setTenantPolicy('default', { weight: 1, maxRunning: quota, maxGpus: null }, 1);
  grid.safeCommits = database.commits;
  for (const address of addresses) grid.startCoordinator(address);
  for (const agent of grid.agents) host.scheduler.after(chance() * 300, () => agent.start());
  for (const job of jobs) host.scheduler.after(job.at, () => void submitUntilThere(grid, job));
  for (const job of jobs) if (job.cancelAt !== null) host.scheduler.after(job.cancelAt, () => !grid.over && cancel(grid, job));
  for (const job of crowd) void pauseAndResume(grid, job);
  return { grid, jobs };
}

/** A user cancels the job once, whether or not the grid receives the request. */
function cancel(grid: Grid, { id }: PlannedJob): void {
  const coordinator = anyOf(grid);
  grid.trace.note(`cancel ${id}`);
  coordinator?.process.enter(() => void coordinator.jobService?.control(id, 'cancel', null).catch(() => undefined));
}

/** A client that resubmits its job, with the same id, for as long as the grid does not have it. */
async function submitUntilThere(grid: Grid, { id, spec, person = 'client' }: PlannedJob): Promise<void> {
  while (!grid.over) {
    const coordinator = anyOf(grid);
    if (!grid.database.tables.jobs.has(id)) {
      grid.trace.note(`submit ${id}`);
      // The request may fail or never be answered. The database decides.
      coordinator?.process.enter(
        () =>
          void coordinator.jobService
            ?.submit(
              { id, spec: spec.open === undefined ? spec : { ...spec, shards: { appended: true } } },
              { tenant: 'default', name: person, role: 'submitter' },
            )
            .catch(() => undefined),
      );
    }
    await pause(grid.host, RESUBMIT_MS);
  }
}
