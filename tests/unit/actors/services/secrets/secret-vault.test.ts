import { describe, expect, it } from 'vitest';

import { openSecrets, type SecretsOptions } from '#coordinator/open-secrets.ts';
import { createMemoryStore } from '#tests/support/memory-store/memory-store.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const SECRET = { tenant: 'art', name: 'TOKEN', owner: 'ann', shared: false, updatedAt: 1, updatedBy: 'ann' };
const [OLD, NEW] = ['o'.repeat(32), 'n'.repeat(32)];

/** Each call of `open` starts a coordinator on the same store, with a new data folder unless it is given one. */
function grid() {
  const store = createMemoryStore();
  const open = async (more: Partial<SecretsOptions> = {}) =>
    openSecrets({
      store,
      dataFolder: await temporaryFolder('data'),
      given: undefined,
      hasPeers: async () => false,
      log: logRecord(),
      ...more,
    });
  return { store, open };
}

describe('secrets', () => {
  it('cannot be read with the database alone, or under another tenant', async () => {
    const { store, open } = grid();
    const vault = await open();
    await vault.set(SECRET, 'hunter2', () => SECRET);
    expect(await vault.read({ tenant: 'art', name: 'ann' }, ['TOKEN'])).toEqual([['TOKEN', 'hunter2']]);
    const other = await open();
    expect(await other.list(null)).toEqual([{ ...SECRET, readable: false }]);
    await expect(other.read({ tenant: 'art', name: 'ann' }, ['TOKEN'])).rejects.toMatchObject({ code: 'CONFLICT' });
    await expect(vault.read({ tenant: 'physics', name: 'ann' }, ['TOKEN'])).rejects.toMatchObject({ code: 'NOT_FOUND' });
    const rows = await store.listSecrets(null);
    await store.changeSecrets('physics', () => rows);
    await expect(vault.read({ tenant: 'physics', name: 'ann' }, ['TOKEN'])).rejects.toMatchObject({ code: 'CONFLICT' });
  });

  it('of a person come before shared ones, and those of colleagues are not usable', async () => {
    const vault = await grid().open();
    await vault.set({ ...SECRET, name: 's3:data', owner: 'bob' }, 'shared', () => ({ shared: true }));
    await vault.set({ ...SECRET, name: 's3:*' }, 'of ann', () => SECRET);
    const usable = async (name: string) => (await vault.usableBy({ tenant: 'art', name })).map((row) => row.name);
    expect([await usable('ann (web UI)'), await usable('cy')]).toEqual([['s3:*', 's3:data'], ['s3:data']]);
  });

  it('are generated once for simultaneous requests', async () => {
    const vault = await grid().open({ given: OLD });
    const [first, second] = await Promise.all([1, 2].map(() => vault.generated('art', 'notices:urls', 1)));
    expect([first, await vault.generated('art', 'notices:urls', 2)]).toEqual([second, second]);
  });

  it('move from the key file to a given key, and from that to the next', async () => {
    const { open } = grid();
    const dataFolder = await temporaryFolder('data');
    await (await open({ dataFolder })).set(SECRET, 'hunter2', () => SECRET);
    await open({ dataFolder, given: OLD });
    await open({ given: `${NEW},${OLD}` });
    expect(await (await open({ given: NEW })).read({ tenant: 'art', name: 'ann' }, ['TOKEN'])).toEqual([['TOKEN', 'hunter2']]);
    expect(await (await open({ dataFolder, given: OLD })).list('art')).toMatchObject([{ readable: false }]);
  });

  it('get neither a short key nor one that other coordinators lack', async () => {
    const { open } = grid();
    await expect(open({ given: 'short' })).rejects.toMatchObject({ path: 'CORPGRID_SECRETS_KEY' });
    await expect((await open({ hasPeers: async () => true })).set(SECRET, 'hunter2', () => SECRET)).rejects.toThrow('several coordinators');
  });
});
