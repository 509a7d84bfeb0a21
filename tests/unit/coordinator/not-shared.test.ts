import { expect, it } from 'vitest';

import { notShared } from '#coordinator/not-shared.ts';

const SHARED = { redisUrl: 'redis://r', address: 'http://one:7070', host: 'one' };

it('a coordinator says what it does not share with the others, and when they cannot reach each other', () => {
  const two = { address: 'http://two:7070', host: 'two' };
  expect(notShared({ ...SHARED, redisUrl: undefined }, [])).toEqual([]);
  expect(notShared(SHARED, [two])).toEqual([]);
  expect(notShared({ ...SHARED, redisUrl: undefined }, [two])).toMatchObject([expect.stringContaining('REDIS_URL')]);
  // Coordinators on one machine can reach each other at loopback addresses.
  const here = { address: 'http://127.0.0.1:7071', host: 'one' };
  expect(notShared({ ...SHARED, address: 'http://127.0.0.1:7070' }, [here])).toEqual([]);
  expect(notShared(SHARED, [{ ...here, host: 'two' }])).toMatchObject([expect.stringContaining('http://127.0.0.1:7071: start each')]);
  expect(notShared({ ...SHARED, address: 'http://[::1]:7070' }, [two])).toMatchObject([expect.stringContaining('--advertise')]);
});
