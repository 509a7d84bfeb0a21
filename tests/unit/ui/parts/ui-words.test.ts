import { expect, it } from 'vitest';

import { inUiWords } from '../../../../ui/src/parts/form/ui-words.ts';

it.each([
  [
    "ask an admin to run `corpgrid tenants set lab --allow-host 'a:443'`",
    'ask an admin to use “Allowed hosts” set to `a:443` under Settings → Tenants',
  ],
  [
    '`corpgrid pools` lists them, and `corpgrid pools create x --tenants A,B` creates it',
    'Settings → Pools lists them, and “Create a pool” under Settings → Pools creates it',
  ],
  ['has reached its quota of running shards (--max-running)', 'has reached its quota of running shards (“Max running”)'],
  ['are limited (keys limit --max-cores)', 'are limited (“Cores at once” under Settings → API keys)'],
  ['is trusted (corpgrid devices set DEVICE --trusted on)', 'is trusted (“Trust this device” under “Edit” on the device’s page)'],
  ['`--power any` allows battery; a lower --memory helps', '“Power” set to `any` allows battery; a lower “Memory per shard” helps'],
  ['`corpgrid retry 1a2b --failed` runs it again', '“Retry failed shards” runs it again'],
  [
    'continue it with `corpgrid resume ID`; `corpgrid jobs` lists it',
    'continue it with “Resume” on the job’s page; the Jobs page lists it',
  ],
])('names the page and the field for %s', (advice, shown) => {
  expect(inUiWords(advice)).toBe(shown);
});

it.each(['run `corpgrid agent set --metered allow`', 'allows a (corpgrid agent --allow-host)', '`python x.py --memory 2`', 'a--memory'])(
  'keeps what the UI has no field for: %s',
  (advice) => {
    expect(inUiWords(advice)).toBe(advice);
  },
);
