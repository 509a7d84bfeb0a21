import type { Benchmark, BenchmarkOptions, Findings } from './benchmark.ts';
import { downloadFromStore } from './downloads/from-store.ts';
import { downloadWithPeers } from './downloads/with-peers.ts';

async function run(options: BenchmarkOptions): Promise<Findings> {
  const all = { figures: {}, ratios: {}, targets: {}, absent: {} };
  for (const part of options.share([downloadFromStore, downloadWithPeers])) {
    const findings = await part(options);
    for (const key of ['figures', 'ratios', 'targets'] as const) Object.assign(all[key], findings[key]);
  }
  return all;
}

export const downloads: Benchmark = {
  about: 'many machines that download one object: part 1/2 from the store over fast, slow and mixed links, part 2/2 from their peers',
  inParts: true,
  run,
};
