import { deserialize } from 'node:v8';

import { deploymentId, type DeploymentService } from '#actors/deployment/deployment-service.ts';
import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import type { Batch } from '#contract/deployments/turns.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { pause } from '#runtime/actor/pause.ts';
import { seededRandom } from '#runtime/simulation/random.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { decodeValue } from '#sdk/deployments/message-values.ts';
import { TurnRunner } from '#sdk/deployments/turn-runner.ts';
import { currentVersion } from '#store/deployments.ts';
import { partitionOf } from '#store/rules/partition.ts';
import { account, type AccountState, auditAccounts, OPENING_BALANCE, type Transfer } from '#tests/support/bank.ts';
import { auditOrders, orderActors, type OrderState } from '#tests/support/orders.ts';
import { createTrace } from '#tests/support/simulation-trace.ts';
import type { VirtualProcess } from '#tests/support/virtual-process.ts';

import { anyOf, type FaultPlan, type Grid, type Workload } from './grid-model.ts';
import { endRun, raise, scheduleAllFaults, step } from './grid-world.ts';
import { type Outcome, Violations, type World, type WorldOptions } from './world.ts';

const BANK = { tenant: 'default', name: 'bank' };
const ID = deploymentId(BANK);
const BY = { tenant: 'default', name: 'client', role: 'submitter' } as const;
const ACCOUNTS = ['a', 'b', 'c'];
const OPERATIONS = 7;
const ORDERS = ['x', 'y'];
const WAIT_MS = 1_500;
const TIMEOUT_MS = 240_000;
/** A timer that is due later than this was moved by a jump of a wall clock. */
const LONGEST_TIMER_MS = 3_000;

interface Operation extends Transfer {
  readonly from: string;
  readonly message: 'transfer' | 'transferAndFail' | 'transferLater' | 'countAt' | 'place';
  /** Its outcome as JSON, and the database's number of commits when the client got it. */
  acknowledged?: { readonly outcome: string; readonly commits: number } | undefined;
  isUnderWay: boolean;
}

/** Deployed bank accounts transfer money, and orders retry their turns, under all faults of the scenario `grid`, while workers are ended and versions change. */
export const bankWorld: World = (seed, options) => playBank(seed, options);

export async function playBank(seed: number, { keep = 0 }: WorldOptions = {}, plan?: FaultPlan): Promise<Outcome> {
  const host = virtualHost(seed, { isolated: true });
  const chance = seededRandom(seed ^ 0x5eed);
  const violations = new Violations();
  const trace = createTrace(() => host.clock.now(), keep);
  const bank = new Bank(seed, violations);
  const { grid, jobs } = await raise(host, { seed, isOpen: false, workload: bank, plan, chance, violations, trace });
  const start = host.clock.now();
  const faultsMs = plan?.schedule(grid) ?? scheduleAllFaults(grid, seed);
  bank.begin(grid, faultsMs);
  const areJobsOver = (): boolean => jobs.every((job) => grid.seals.isAtEnd(job));
  const isOver = (): boolean => grid.healed && bank.isAtEnd && grid.room.isSettled && areJobsOver();
  while (!violations.any && !isOver() && host.clock.now() - start < faultsMs + TIMEOUT_MS) await step(grid);
  bank.end();
  if (!violations.any && !areJobsOver()) violations.add("a colleague's job has not ended");
  await plan?.finish(grid, violations);
  return endRun(grid, violations, start);
}

/** The workers on the machines, the clients, and the invariants. */
class Bank implements Workload {
  readonly partition = partitionOf(ID);
  readonly shardsPerJob: number | undefined;
  readonly #chance: () => number;
  readonly #violations: Violations;
  readonly #workers = new WeakMap<VirtualProcess, Map<string, TurnRunner>>();
  readonly #operations: Operation[] = [];
  readonly #orderActors = orderActors({
    isStored: (order) =>
      (this.#stored?.calls.values() ?? [].values()).some(
        ({ outcome }) => outcome.type === 'reply' && outcome.value.startsWith(`"quote of ${order}`),
      ),
    violated: (text) => this.#violations.add(text),
  });
  #grid!: Grid;

  constructor(seed: number, violations: Violations) {
    this.#chance = seededRandom(seed ^ 0xba2c);
    this.#violations = violations;
    this.shardsPerJob = this.#chance() < 0.2 ? 5 : undefined;
  }

  /** Some replies come during a later call or after the end of their lease, as a repetition or as the only one. */
  replyTimes(): readonly number[] {
    const { host, healed } = this.#grid;
    const [choice, lateMs] = [host.random(), 1 + host.random() ** 2 * 3_000];
    return healed || choice > 0.4 ? [0] : choice > 0.1 ? [0, lateMs] : [lateMs];
  }

  get #stored() {
    return this.#grid.database.tables.deployments.get(ID);
  }

  get #states(): AccountState[] {
    return ACCOUNTS.flatMap((id) => (this.#stateOf('account', id) as AccountState | undefined) ?? []);
  }

  #stateOf(kind: string, id: string): unknown {
    const { state } = this.#stored?.entities.get(`${kind}\0${id}`) ?? {};
    return state ? deserialize(state) : undefined;
  }

  get isAtEnd(): boolean {
    const now = Math.min(...Array.from(this.#grid.coordinators.values(), ({ process }) => process.host.clock.wall()));
    const messages = [...(this.#stored?.messages.values() ?? [])];
    const isAnswered = this.#operations.every(({ acknowledged, isUnderWay }) => acknowledged !== undefined && !isUnderWay);
    return isAnswered && messages.every(({ dueAt }) => dueAt !== null && dueAt - now > LONGEST_TIMER_MS);
  }

  begin(grid: Grid, faultsMs: number): void {
    const chance = this.#chance;
    const pick = <T>(list: readonly T[]): T => list[Math.floor(chance() * list.length)] as T;
    this.#grid = grid;
    void this.#deploy(1);
    if (chance() < 0.3) grid.host.scheduler.after(chance() * faultsMs, () => void this.#deploy(2));
    for (let n = 0, at = 0; n < OPERATIONS; n++) {
      const message = n === OPERATIONS - 1 ? 'transferAndFail' : pick(['transfer', 'transfer', 'transferLater', 'countAt'] as const);
      const ms = message === 'transferLater' ? chance() * (LONGEST_TIMER_MS - 500) : pick([0, 0, 0, 500]);
      const [from, to, amount] = [pick(ACCOUNTS), pick(ACCOUNTS), 1 + Math.floor(chance() * 70)];
      const operation: Operation = { operation: `operation ${n}`, message, from, to, amount, ms, isUnderWay: false };
      this.#operations.push(operation);
      if (n === 0 || chance() < 0.5) at = chance() * faultsMs;
      grid.host.scheduler.after(at, () => void this.#send(operation));
    }
    for (const from of ORDERS) {
      const operation: Operation = { operation: `order ${from}`, message: 'place', from, to: '', amount: 0, ms: 0, isUnderWay: false };
      this.#operations.push(operation);
      grid.host.scheduler.after(chance() * faultsMs, () => void this.#send(operation));
    }
  }

  /** As on an agent, a worker serves one batch at a time, and other work may end it between two. */
  async compute({ job, input }: AttemptSpec, process: VirtualProcess): Promise<Uint8Array> {
    const { host, healed } = this.#grid;
    const workers = this.#workers.get(process) ?? new Map<string, TurnRunner>();
    this.#workers.set(process, workers);
    const warm = healed || host.random() > 0.05 ? workers.get(job) : undefined;
    const worker =
      warm ??
      new TurnRunner({ account, ...this.#orderActors }, process.host, {
        as: (_, run) => run(),
        log: (text) => this.#grid.trace.note(text.split('\n')[0] ?? ''),
      });
    workers.delete(job);
    const report = await worker.run(JSON.parse(Buffer.from(input[0]?.bytes ?? []).toString()) as Batch);
    workers.set(job, worker);
    return Buffer.from(JSON.stringify(report));
  }

  committed(method: string): void {
    if (method !== 'commitDeployment') return;
    const states = this.#states;
    const amounts = [
      (ACCOUNTS.length - states.length) * OPENING_BALANCE,
      ...states.flatMap(({ balance, held }) => [balance, ...Object.values(held).map(({ amount }) => amount)]),
      ...[...(this.#stored?.messages.values() ?? [])].flatMap(({ message, payload }) =>
        message === 'deposit' ? (decodeValue(payload) as Transfer).amount : [],
      ),
    ];
    const total = amounts.reduce((sum, amount) => sum + amount);
    if (total !== ACCOUNTS.length * OPENING_BALANCE) this.#violations.add(`the accounts and the deposits on their way have ${total}`);
  }

  /** No design keeps a commit that the database has lost. Exactly those calls are sent again. */
  failedOver(): void {
    for (const operation of this.#operations) {
      if ((operation.acknowledged?.commits ?? 0) <= this.#grid.database.commits) continue;
      operation.acknowledged = undefined;
      void this.#send(operation);
    }
  }

  end(): void {
    if (this.#violations.any) return;
    const open = this.#operations.filter(({ acknowledged }) => acknowledged === undefined).map(({ operation }) => operation);
    if (!this.isAtEnd) return this.#violations.add(`${this.#stored?.messages.size} messages are left, and unanswered are: ${open.join()}`);
    const done = this.#operations.filter(
      ({ acknowledged, message }) => message !== 'place' && acknowledged?.outcome.includes('"error"') === false,
    );
    const orders = new Map(ORDERS.map((id) => [id, this.#stateOf('order', id) as OrderState | undefined]));
    for (const problem of auditOrders(orders, (this.#stateOf('ledger', 'main') ?? []) as string[])) this.#violations.add(problem);
    for (const problem of auditAccounts(this.#states, done.map(({ operation }) => operation))) this.#violations.add(problem); // prettier-ignore
  }

  /** A lying machine would be believed, so the deployment is limited to the trusted ones. */
  async #deploy(version: number): Promise<void> {
    const id = `00000000-0000-4000-8000-00000000000${version}`;
    const fields = {
      run: ['entities'],
      worker: {},
      open: {},
      limits: { memoryMiB: 1, timeoutSeconds: 30 },
      constraints: { trusted: true },
    };
    const spec = JobSpec.parse({ version: 1, name: BANK.name, ...fields });
    while (!this.#grid.over) {
      const { versions = [] } = this.#stored?.row ?? {};
      const isStored = versions?.some((one) => one.id === id) === true;
      if (!isStored) await this.#request((service) => service.deploy(BANK, { id, spec, retryForSeconds: 86_400 }, BY));
      else if (!currentVersion({ versions }) && versions?.[0]?.state === 'failed')
        this.#violations.add(`no version has loaded: ${versions[0].reason}`);
      await pause(this.#grid.host, isStored ? 1_000 : 300);
    }
  }

  /** Repeats the call with its key until it has an outcome, and sometimes afterwards. */
  async #send(operation: Operation): Promise<void> {
    const grid = this.#grid;
    const { operation: key, from, message, to, amount, ms } = operation;
    if (operation.isUnderWay) return;
    operation.isUnderWay = true;
    while (!grid.over && (operation.acknowledged === undefined || grid.host.random() < 0.2)) {
      const sentAt = grid.host.clock.now();
      const call = { message, key, payload: { operation: key, to, amount, ms } };
      const [outcome] =
        (
          await this.#request((service) =>
            service.call(BANK, { kind: message === 'place' ? 'order' : 'account', id: from }, [call], WAIT_MS),
          )
        )?.outcomes ?? [];
      // A response that was under way during a failover may tell of a lost commit.
      if (outcome === undefined || grid.failedOverAt >= sentAt) {
        await pause(grid.host, 300);
        continue;
      }
      const text = JSON.stringify(outcome);
      grid.trace.note(`${key}: ${text}`);
      const expected = message === 'transferAndFail' ? ['ENTITY_CRASHED'] : [undefined, 'NO_FUNDS', 'ASK_CYCLE'];
      if (!expected.includes(outcome.error?.refusal ?? outcome.error?.code)) this.#violations.add(`${key}: ${text}`);
      operation.acknowledged ??= { outcome: text, commits: grid.database.commits };
      if (operation.acknowledged.outcome !== text)
        this.#violations.add(`${key} had two outcomes: ${operation.acknowledged.outcome} and ${text}`);
    }
    operation.isUnderWay = false;
  }

  /** Null if the request has failed, or its response was lost. */
  async #request<T>(send: (service: DeploymentService) => Promise<T>): Promise<T | null> {
    const { host } = this.#grid;
    const { promise, resolve } = Promise.withResolvers<T | null>();
    const timer = host.scheduler.after(WAIT_MS + 500, () => resolve(null));
    const respond = (response: T | null): void => void host.scheduler.after(1, () => resolve(response));
    const coordinator = anyOf(this.#grid);
    coordinator?.process.enter(() => void (coordinator.deployments && send(coordinator.deployments).then(respond, () => respond(null))));
    const response = await promise;
    timer.cancel();
    return host.random() < 0.1 ? null : response;
  }
}
