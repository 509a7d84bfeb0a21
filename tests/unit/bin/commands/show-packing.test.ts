import { expect, it, onTestFinished, vi } from 'vitest';

import { showPacking } from '#bin/commands/jobs/submit-packed.ts';

it('leaves no unfinished progress line when a repair packs later', async () => {
  let report = (_text: string): void => {};
  await showPacking(async (onProgress) => {
    report = onProgress;
    return [];
  });
  onTestFinished(() => void vi.restoreAllMocks());
  vi.spyOn(performance, 'now').mockReturnValue(performance.now() + 60_000);
  const write = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  report('reading captured files of the project');
  expect(write).not.toHaveBeenCalled();
});
