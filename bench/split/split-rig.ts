import type { Target } from '#bench/benchmark.ts';
import type { StageReport } from '#contract/inference/split-plan.ts';
import type { AgentProcess, Grid } from '#tests/support/grid.ts';

import type { DelayProxy } from './delay-proxy.ts';

/** One generated model has two names: three agents share it as `SPLIT`, and a fourth agent serves it as `WHOLE`. */
export const SPLIT = 'split';
export const WHOLE = 'whole';
export const USE = { contextSize: 256, sequences: 4 };

/** What the parts of the benchmark share. */
export interface SplitRig {
  readonly grid: Grid;
  readonly modelPath: string;
  readonly stages: readonly StageReport[];
  proxyOf(agent: string): DelayProxy;
  /** Starts an agent with the memory limit, behind its proxy if it has one. */
  startAgent(name: string): Promise<AgentProcess>;
}

/** Collects the results, and prints each at once. */
export interface Recorder {
  figure(name: string, value: number, target?: Target): void;
  ratio(name: string, value: number, target?: Target): void;
  note(text: string): void;
}
