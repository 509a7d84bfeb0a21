import { expect, it } from 'vitest';

import { inventDevice } from '#tests/support/invented-jobs.ts';

import { describePages } from './pages-under-test.ts';

describePages('sleeping devices', ({ serve, go }) => {
  it('are told from absent ones, and say why they do not wake', async () => {
    const sleeps = [
      { sleep: 'does not wake', whyNotWoken: 'wake packets had no effect' },
      { sleep: 'asleep' },
      { sleep: 'waking' },
      {},
    ] as const;
    const devices = sleeps.map((sleep, n) => ({ ...inventDevice(n).summary, state: 'absent' as const, running: 0, ...sleep }));
    await serve({ devices });
    const page = await go('/devices?view=list');
    for (const name of ['does not wake', 'asleep', 'waking', 'absent']) await page.getByRole('cell', { name }).waitFor();
    await page.getByRole('row', { name: 'does not wake' }).getByRole('link').click();
    expect(await page.getByText('The grid cannot wake it').textContent()).toContain('wake packets had no effect');
  });
});
