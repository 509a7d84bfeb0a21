import { describe, expect, it } from 'vitest';

import type { ProblemJson } from '#contract/api/live.ts';

import { createAuth } from '../../../../ui/src/app/auth.ts';
import { createKeyStore, keyFromFragment, type KeyStore } from '../../../../ui/src/app/key-store.ts';
import { createSignIn } from '../../../../ui/src/app/sign-in.ts';
import { tolerantStorage } from '../../../../ui/src/app/storage.ts';
import { createThemes } from '../../../../ui/src/app/theme.ts';
import type { Connection } from '../../../../ui/src/live/grid-socket.ts';
import { createSource } from '../../../../ui/src/live/source.ts';

function memoryStorage(start: Record<string, string> = {}) {
  const items = new Map(Object.entries(start));
  return {
    items,
    getItem: (name: string) => items.get(name) ?? null,
    setItem: (name: string, value: string) => void items.set(name, value),
    removeItem: (name: string) => void items.delete(name),
  };
}
const REFUSAL: ProblemJson = { code: 'UNAUTHENTICATED', message: 'unknown key' };

describe('createAuth', () => {
  function authWith(keys: KeyStore, given: string | Promise<string> | null = null) {
    const opened: { key: string; closed: boolean; connection: ReturnType<typeof createSource<Connection>> }[] = [];
    const auth = createAuth({
      keys,
      given,
      open(key) {
        const entry = { key, closed: false, connection: createSource<Connection>({ phase: 'connecting', problem: null }) };
        opened.push(entry);
        return { key, socket: { connection: entry.connection }, close: () => void (entry.closed = true) };
      },
    });
    const phase = (): string => auth.state.get().phase;
    const last = () => {
      const entry = opened.at(-1);
      if (!entry) throw new Error('no session was opened');
      return entry;
    };
    return { auth, opened, phase, last };
  }

  it('shows why a sign-in link failed, unless the browser is signed in already', async () => {
    const fresh = authWith(createKeyStore(memoryStorage(), memoryStorage()), Promise.reject(REFUSAL));
    const signedIn = authWith(createKeyStore(memoryStorage({ 'corpgrid.key': 'stored' }), memoryStorage()), Promise.reject(REFUSAL));
    expect(fresh.phase()).toBe('verifying');
    await expect.poll(() => fresh.auth.state.get()).toEqual({ phase: 'signed-out', problem: REFUSAL });
    expect([signedIn.phase(), signedIn.last().key]).toEqual(['signed-in', 'stored']);
  });

  it('shows the sign-in page when there is no key', () => {
    const { phase, opened } = authWith(createKeyStore(memoryStorage(), memoryStorage()));
    expect(phase()).toBe('signed-out');
    expect(opened).toEqual([]);
  });

  it('accepts a stored key at once, even if the coordinator is unreachable', () => {
    const { phase, last } = authWith(createKeyStore(memoryStorage({ 'corpgrid.key': 'stored' }), memoryStorage()));
    expect(phase()).toBe('signed-in');
    last().connection.set({ phase: 'connecting', problem: { code: 'UNREACHABLE', message: 'unreachable' } });
    expect(phase()).toBe('signed-in');
  });

  it('stores a new key only after the coordinator has accepted it', () => {
    const keys = createKeyStore(memoryStorage(), memoryStorage());
    const { auth, phase, last } = authWith(keys);
    auth.signIn('new');
    expect(phase()).toBe('verifying');
    expect(keys.read()).toBeNull();
    last().connection.set({ phase: 'connected', lagMs: null });
    expect(phase()).toBe('signed-in');
    expect(keys.read()).toBe('new');
  });

  it('shows the coordinator’s error when it refuses a new key', () => {
    const { auth, last } = authWith(createKeyStore(memoryStorage(), memoryStorage()));
    auth.signIn('wrong');
    last().connection.set({ phase: 'refused', problem: REFUSAL });
    expect(auth.state.get()).toEqual({ phase: 'signed-out', problem: REFUSAL });
    expect(last().closed).toBe(true);
  });

  it('reports an unreachable coordinator when a new key cannot be checked', () => {
    const { auth, last } = authWith(createKeyStore(memoryStorage(), memoryStorage()));
    auth.signIn('new');
    last().connection.set({ phase: 'connecting', problem: { code: 'UNREACHABLE', message: 'unreachable' } });
    expect(auth.state.get()).toMatchObject({ phase: 'signed-out', problem: { code: 'UNREACHABLE' } });
  });

  it('removes a stored key that was revoked', () => {
    const keys = createKeyStore(memoryStorage({ 'corpgrid.key': 'stored' }), memoryStorage());
    const { auth, last } = authWith(keys);
    last().connection.set({ phase: 'refused', problem: REFUSAL });
    expect(auth.state.get()).toEqual({ phase: 'signed-out', problem: REFUSAL });
    expect(keys.read()).toBeNull();
  });

  it('prefers the key in the URL, and keeps the stored one if it is refused', () => {
    const keys = createKeyStore(memoryStorage({ 'corpgrid.key': 'stored' }), memoryStorage());
    const { phase, last } = authWith(keys, 'given');
    expect(last().key).toBe('given');
    expect(phase()).toBe('verifying');
    last().connection.set({ phase: 'refused', problem: REFUSAL });
    expect(keys.read()).toBe('stored');
  });

  it('follows another tab that signs in or out', () => {
    const keys = createKeyStore(memoryStorage({ 'corpgrid.key': 'stored' }), memoryStorage());
    const { auth, phase, last } = authWith(keys);
    keys.save('other');
    auth.follow();
    expect([phase(), last().key]).toEqual(['signed-in', 'other']);
    keys.clear();
    auth.follow();
    expect(phase()).toBe('signed-out');
    expect(keys.read()).toBeNull();
    expect(last().closed).toBe(true);
  });

  it('ignores a session that it has closed', () => {
    const { auth, opened, phase } = authWith(createKeyStore(memoryStorage(), memoryStorage()));
    auth.signIn('one');
    auth.signIn('two');
    opened[0]?.connection.set({ phase: 'refused', problem: REFUSAL });
    expect(phase()).toBe('verifying');
  });
});

it.each([
  [{ session: true }, ['/api/whoami', '/api/sign-out']],
  [{ session: true, cli: true }, ['/api/whoami']],
  [{}, ['/api/whoami']],
])('signing out revokes only a browser’s session: %o', async (identity, expected) => {
  const paths: string[] = [];
  const fetch = async (path: string): Promise<Response> => (paths.push(path), Response.json(identity));
  await createSignIn({ fetch, storage: memoryStorage() }).end('key');
  expect(paths).toEqual(expected);
});

describe('key store', () => {
  it('works without storage for as long as the page lives', () => {
    const blocked = { getItem: () => thrown(), setItem: () => thrown(), removeItem: () => thrown() };
    const keys = createKeyStore(
      tolerantStorage(() => blocked),
      tolerantStorage(() => blocked),
    );
    keys.save('here');
    expect(keys.read()).toBe('here');
    keys.clear();
    expect(keys.read()).toBeNull();
  });

  it.each([
    ['#key=cg_abc', { key: 'cg_abc', rest: '' }],
    ['#key=cg_abc&at=3', { key: 'cg_abc', rest: '#at=3' }],
    ['#key=', null],
    ['#other', null],
    ['', null],
  ])('takes the key out of %j', (hash, found) => {
    expect(keyFromFragment(hash)).toEqual(found);
  });
});

describe('themes', () => {
  function themesWith(stored: Record<string, string>) {
    const storage = memoryStorage(stored);
    const applied: string[] = [];
    const systemIsLight = Object.assign(new EventTarget(), { matches: true });
    const setSystem = (theme: string): void => {
      systemIsLight.matches = theme === 'light';
      systemIsLight.dispatchEvent(new Event('change'));
    };
    return { storage, applied, setSystem, themes: createThemes({ storage, systemIsLight, apply: (theme) => applied.push(theme) }) };
  }

  it('follows the system until the user chooses a theme', () => {
    const { themes, storage, applied, setSystem } = themesWith({});
    expect(themes.theme.get()).toBe('light');
    setSystem('dark');
    themes.toggle();
    setSystem('dark');
    expect(applied).toEqual(['dark', 'light', 'light']);
    expect(storage.items.get('corpgrid.theme')).toBe('light');
  });

  it('starts with the stored theme, and can return to the system’s', () => {
    const { themes, storage } = themesWith({ 'corpgrid.theme': 'dark' });
    expect(themes.theme.get()).toBe('dark');
    themes.prefer('system');
    expect([themes.theme.get(), storage.items.size]).toEqual(['light', 0]);
  });
});

function thrown(): never {
  throw new Error('storage is blocked');
}
