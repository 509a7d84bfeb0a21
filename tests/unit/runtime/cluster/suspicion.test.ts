import { describe, expect, it } from 'vitest';

import { createSuspicions } from '#runtime/cluster/suspicion.ts';

const FROZEN = { id: 'frozen', incarnation: 3 };

describe('a silent node', () => {
  it('is dead when two witnesses report it within five seconds', () => {
    let now = 0;
    const suspicions = createSuspicions({ clock: { now: () => now, wall: () => now } });
    expect(suspicions.silent(FROZEN, 'a')).toBe(false);
    expect(suspicions.silent(FROZEN, 'a')).toBe(false);
    now = 5_001;
    expect(suspicions.silent(FROZEN, 'b')).toBe(false);
    suspicions.heard(FROZEN, 'b');
    expect(suspicions.silent(FROZEN, 'a')).toBe(false);
    expect(suspicions.silent({ ...FROZEN, incarnation: 4 }, 'b')).toBe(false);
    expect(suspicions.silent(FROZEN, 'b')).toBe(true);
  });

  it('is dead by one witness when the presence store misses it too', () => {
    const absent = new Set<string>();
    const suspicions = createSuspicions({ clock: { now: () => 0, wall: () => 0 }, isAbsent: (node) => absent.has(node) });
    expect(suspicions.silent(FROZEN, 'a')).toBe(false);
    absent.add('frozen');
    expect(suspicions.silent(FROZEN, 'a')).toBe(true);
  });
});
