import { startGrid } from '#tests/support/grid.ts';

import type { Benchmark, Findings } from '../benchmark.ts';
import { measureChats } from './chat.ts';
import { speeds } from './speeds.ts';
import { alternatingModels } from './alternating-models.ts';

export const modelPool: Benchmark = {
  about: 'models that take turns on one machine, beside Ollama, replicas of unequal speed, and the prompt cache of chats',
  inParts: true,
  async run(options) {
    const parts: Findings[] = [];
    for (const measure of options.share([onGrid(alternatingModels), onGrid(speeds), measureChats])) parts.push(await measure(options));
    const merged = <T>(of: (part: Findings) => Record<string, T>) => Object.fromEntries(parts.flatMap((part) => Object.entries(of(part))));
    return {
      figures: merged(({ figures }) => figures),
      ratios: merged(({ ratios }) => ratios),
      targets: merged(({ targets }) => targets),
      absent: merged(({ absent }) => absent),
    };
  },
};

function onGrid(measure: typeof alternatingModels): Benchmark['run'] {
  return async (options) => {
    // An audit is extra work for a second replica, which the baselines do not have.
    const grid = await startGrid({ environment: { CORPGRID_AUDIT_SHARE: '0' } });
    try {
      return await measure(grid, options);
    } finally {
      await grid.end();
    }
  };
}
