import { expect, it } from 'vitest';

import { userFolder } from '#tests/support/user-folder.ts';

import { checkView } from './check-view.ts';
import { describeRealGridUi } from './real-grid-ui.ts';

describeRealGridUi('the record of a finished job', (ui) => {
  it('shows its notes, and on request the missing paths of the working directory as text', async () => {
    await ui.grid.startAgent('desk-01');
    const script = `cat data/shop.db-wal '<b>bold\u202e' /outside ${'long'.repeat(40)} 2> /dev/null; unshare --user true`;
    const { corpgrid } = await userFolder(ui.grid, { 'count.sh': script });
    expect(await corpgrid('run', '--', 'sh', 'count.sh')).toMatchObject({ code: 1 });
    const [job] = await ui.grid.client.jobs();
    const page = await ui.open(`/jobs/${job?.id}`);
    await page.getByText('Shard 0 failed after the sandbox refused these system calls: unshare').waitFor();
    const paths = page.getByRole('list', { name: 'Paths that were not found' });
    expect(await paths.isVisible()).toBe(false);
    await page.getByText('The command did not find 3 paths').click();
    expect(await paths.locator('code').allTextContents()).toEqual(['<b>bold\ufffd', 'data/shop.db-wal', 'long'.repeat(40)]);
    await checkView(page, 'job-record');
  });
});
