import { inspect } from 'node:util';

import { expect, it } from 'vitest';

import type { PoolService } from '#actors/services/pools/pool-service.ts';
import type { ToAgent } from '#contract/agent/agent-link.ts';
import { type Machine, SplitWorld, WHOLE_MODEL } from '#tests/support/split-world.ts';

import { poolDice, PoolHistory, POOLS, poolSeeds, TENANTS, type Work } from './worlds/pools-invariant.ts';

const MODELS = ['large', WHOLE_MODEL];

/** Nine machines, each of which serves a whole model and can run a stage of a split one. Returns the kinds of data that they have received. */
async function play(world: SplitWorld, seed: number): Promise<ReadonlySet<string>> {
  const history = new PoolHistory(world.tables, world.host.clock);
  /** A request's sampling seed is its number here, counted from 1. It also travels in the hidden states. */
  const requests: Work[] = [];
  const [kinds, violations] = [new Set<string>(), new Set<string>()];

  /** The machine that got the latest prompt. */
  let busy: Machine | undefined;

  function check({ id, name }: Machine, kind: string, request: number): void {
    const work = requests[request - 1] ?? expect.unreachable(`there is no request ${request}`);
    kinds.add(`${kind} of ${work.model}`);
    if (work.only !== undefined) kinds.add('call of a job');
    if (!history.allows(id, work)) violations.add(`${name} got a ${kind} of request ${request}: ${JSON.stringify(work)}`);
  }

  function received(machine: Machine, message: ToAgent): void {
    if (message.type === 'generate') busy = machine;
    if (message.type === 'generate') check(machine, message.resume === undefined ? 'prompt' : 'moved prompt', message.sampling.seed);
    if (message.type === 'compute' && message.task.kind === 'audit') check(machine, 'audit', message.task.request.sampling.seed);
  }

  world.watcher = { received, computed: (machine, request) => check(machine, 'hidden state', request) };
  await world.startCoordinator('two');
  const options = Array.from({ length: 9 }, (_, n) => [`m${n}`, { at: n % 2 ? 'two' : 'one', gib: 3.2, offersWhole: true }] as const);
  const machines = await world.add(Object.fromEntries(options));
  const ids = machines.map(({ id }) => id);
  const { chance, pick, some, changes } = poolDice(seed, ids);
  await world.host.advance(2_000);
  for (const [n, name] of POOLS.entries()) {
    await world.changePools((pools) => pools.create(name, TENANTS.toSpliced(n, 1)));
    await world.changePools((pools) => pools.add(name, ids.slice(3 * n, 3 * n + 3)));
  }

  for (let step = 0; step < 25; step++) {
    for (const model of MODELS) {
      const work = { model, tenant: pick(TENANTS), only: chance() < 0.3 ? [pick(POOLS)] : undefined };
      // The lines of a batch differ from other prompts only in their priority.
      const how = { at: pick(['one', 'two']), quorum: chance() < 0.2 ? 2 : 1, priority: chance() < 0.2 ? -1 : 0 };
      await world.stream(pick([5, 30, 100]), { ...work, ...how, pools: work.only, seed: requests.push(work) });
    }
    await world.host.advance(chance() ** 2 * 2_000);
    const [fault, machine] = [chance(), (chance() < 0.5 ? busy : undefined) ?? pick(machines)];
    if (fault < 0.15) world.network.cut(machine.name, 1);
    else if (fault < 0.25) machine.kill();
    else if (fault < 0.3) world.killCoordinator('two');
    const model = pick(MODELS);
    const move = (pools: PoolService) => pools.changeDevice(machine.id, { pools: [pick(POOLS)] });
    await history.change(() =>
      chance() < 0.2 ? world.configure({ pools: some(POOLS) }, 0, model) : world.changePools(pick([...changes, move, move, move])),
    );
    if (fault >= 0.15 && fault < 0.25) machine.start();
    else if (fault >= 0.25 && fault < 0.3) await world.startCoordinator('two');
  }
  await world.host.advance(20_000);
  expect([...violations]).toEqual([]);
  return kinds;
}

const seeds = poolSeeds(4);

it('keeps prompts, audits and stages inside their pools under random moves and failures', { timeout: seeds.length * 30_000 }, async () => {
  const kinds = new Set<string>();
  const failures: string[] = [];
  for (const seed of seeds) {
    const played = SplitWorld.run(async (world) => (await play(world, seed)).forEach((kind) => kinds.add(kind)), { seed, auditShare: 0.5 });
    await played.catch((error: unknown) => failures.push(`seed ${seed}: ${inspect(error)}`));
  }
  expect(failures).toEqual([]);
  const ofModels = MODELS.flatMap((model) => ['prompt', 'moved prompt', 'audit'].map((kind) => `${kind} of ${model}`));
  expect([...kinds].sort()).toEqual([...ofModels, 'hidden state of large', 'call of a job'].sort());
});
