import { expect, it } from 'vitest';

import { grantBytes, type ObjectUse, type PeerCommand } from '#contract/agent/peer-link.ts';
import { Constraints } from '#contract/jobs/requirements.ts';
import { DEFAULT_SETTINGS } from '#contract/inference/model-settings.ts';
import type { StoredModelRow } from '#store/stored-models.ts';
import { type Stage, withSystem } from '#tests/support/actors.ts';
import type { SimulatedDevice } from '#tests/support/simulated-device.ts';
import { simulatedGrid } from '#tests/support/simulated-grid.ts';

const JOB = '6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e90';

interface Who {
  readonly pools?: readonly string[];
  readonly site?: string;
  readonly trusted?: boolean;
  readonly serves?: boolean;
}

/** The pools `office`, `annex` and `lab` have peers and `quiet` has none. Only `lab` does not admit the job's tenant. */
async function scene(stage: Stage, constraints: object = {}) {
  const grid = await simulatedGrid(stage);
  const { store, objects } = grid;
  for (const pool of ['office', 'annex', 'lab', 'quiet']) {
    await store.createPool(pool, [pool === 'lab' ? 'other' : 'default'], 0);
    await store.changePool(pool, { peers: pool !== 'quiet' });
  }
  await grid.submit(JOB, 1, 1, { changes: { constraints: Constraints.parse({ sites: ['nowhere'], ...constraints }) } });
  const [object, list] = [objects.keep(Buffer.from('canary')), objects.keep(Buffer.from('its list'))];
  const grant = Buffer.from(grid.key.sign(grantBytes(JOB, object.sha256, list.sha256))).toString('hex');
  const use: ObjectUse = { job: JOB, list: list.sha256, grant };

  async function move(device: SimulatedDevice, pools: readonly string[]): Promise<void> {
    await store.changeDevices([device.id], { pools });
    void grid.refs.devices.refreshPools(undefined, { timeoutMs: 1_000 });
    await stage.host.advance(50);
  }
  async function add(name: string, { pools = ['office'], serves = false, ...who }: Who = {}) {
    const device = await grid.addDevice(name, () => null, who);
    await move(device, pools);
    if (serves) device.send({ type: 'serving', addresses: ['10.0.0.1:7071'] });
    await stage.host.advance(50);
    return device;
  }
  /** Reports the object, and returns the devices that the reply names as sources. */
  async function hold(device: SimulatedDevice, state: 'fetching' | 'complete', claim: { object?: string; use?: ObjectUse } = {}) {
    device.peering.length = 0;
    device.send({ type: 'holding', object: object.sha256, use, state, position: 0, forwards: state === 'complete', ...claim });
    await stage.host.advance(50);
    return device.peering.flatMap((command) => (command.type === 'sources' ? command.peers.map(({ ticket }) => ticket.source) : []));
  }
  return { grid, object, list, use, add, hold, move };
}

const seedsOf = ({ peering }: SimulatedDevice): PeerCommand[] => peering.filter(({ type }) => type === 'seed');

it('gives a ticket only to a device that could get the job, in the source’s site and pool, for an object of that job', async () => {
  await withSystem(async (stage) => {
    const { grid, add, hold, move } = await scene(stage);
    const source = await add('source', { serves: true, pools: ['office', 'lab', 'quiet'] });
    await hold(source, 'complete');
    const receiver = await add('receiver');
    expect(await hold(receiver, 'fetching')).toEqual([source.id]);

    const ineligible: Record<string, Who> = {
      lab: { pools: ['lab'] },
      annex: { pools: ['annex'] },
      quiet: { pools: ['quiet'] },
      nopool: { pools: [] },
      remote: { site: 'remote' },
    };
    for (const [name, who] of Object.entries(ineligible)) expect(await hold(await add(name, who), 'fetching'), name).toEqual([]);
    const other = grid.objects.keep(Buffer.from('of another tenant'));
    expect(await hold(receiver, 'fetching', { object: other.sha256 })).toEqual([]);
    expect(seedsOf(source)).toEqual([]);

    await move(source, ['lab']);
    await move(receiver, ['office', 'lab']);
    expect(await hold(receiver, 'fetching'), 'the source may no longer have the job').toEqual([]);
    await grid.close();
  });
});

it('has only a device that could get the job fetch its object for the site, and orders that device to erase it', async () => {
  await withSystem(async (stage) => {
    const { grid, object, use, add, hold } = await scene(stage, { trusted: true });
    const unfit = [
      await add('untrusted', { serves: true }),
      await add('lab', { serves: true, trusted: true, pools: ['lab'] }),
      await add('remote', { serves: true, trusted: true, site: 'remote' }),
    ];
    const receiver = await add('receiver', { trusted: true, pools: ['office', 'lab'] });
    expect(await hold(receiver, 'fetching')).toEqual([]);
    const cache = await add('cache', { serves: true, trusted: true });
    expect(await hold(receiver, 'fetching')).toEqual([cache.id]);
    expect(await hold(await add('second', { trusted: true }), 'fetching')).toEqual([cache.id]);
    expect(await hold(await add('desktop'), 'fetching')).toEqual([]);
    expect(unfit.flatMap(seedsOf)).toEqual([]);
    expect(seedsOf(cache)).toMatchObject([{ object: object.sha256, size: object.size, use, terms: { scope: { tenant: 'default' } } }]);

    void grid.jobService.control(JOB, 'cancel', null);
    await stage.host.advance(100);
    await grid.store.orderJobErasure(JOB, stage.host.clock.wall());
    expect(await grid.store.listErasures({ limit: 9 })).toMatchObject([{ id: JOB, open: [cache.id] }]);
    await grid.close();
  });
});

it('passes a model only among the devices that may run it', async () => {
  await withSystem(async (stage) => {
    const { grid, object, list, add, hold } = await scene(stage);
    const row = { ...object, name: 'tiny', chunks: list.sha256, header: {}, adapter: null, contextSize: 512, source: '', createdAt: 0 };
    await grid.store.storeModel(row as StoredModelRow);
    await grid.store.changeModelSettings('tiny', () => ({ ...DEFAULT_SETTINGS, trustedOnly: true }));
    const claim = { use: { model: 'tiny' } };
    const [untrusted, cache] = [await add('untrusted', { serves: true }), await add('cache', { serves: true, trusted: true })];
    const receiver = await add('receiver', { trusted: true });
    expect(await hold(receiver, 'fetching', claim)).toEqual([cache.id]);
    expect([seedsOf(untrusted), seedsOf(cache)]).toMatchObject([[], [{ object: object.sha256, list, ...claim }]]);
    expect(await hold(untrusted, 'fetching', claim)).toEqual([]);
    expect(await hold(receiver, 'fetching', { ...claim, object: list.sha256 }), 'an object that is no file of the model').toEqual([]);
    await grid.close();
  });
});
