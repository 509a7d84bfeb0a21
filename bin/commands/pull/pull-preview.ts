import { gib } from '#bin/terminal/gib.ts';
import { say, sayTable } from '#bin/terminal/print.ts';
import type { FitKind, ModelPreview } from '#contract/inference/model-fit.ts';
import { kindOf } from '#contract/inference/model-kind.ts';

import { sayPlan } from '../split-plan.ts';

const FITS: Readonly<Record<FitKind, string>> = { gpu: 'GPU', offload: 'GPU and main memory', memory: 'main memory', none: 'no' };

export function sayPreview({
  name,
  file,
  size,
  facts,
  contextSize,
  minBytes,
  needsBytes,
  devices,
  split,
  missingDiskBytes,
}: ModelPreview): void {
  const needs = [...new Set([gib(minBytes), gib(needsBytes)])].join(' to ');
  sayTable(
    ['MODEL', 'KIND', 'FILE', 'DOWNLOAD', 'NEEDS', 'CONTEXT'],
    [[name, `${kindOf(facts)} (${facts.architecture})`, file, gib(size), needs, contextSize]],
  );
  say('');
  if (devices.length === 0) say('no connected device serves models');
  else {
    sayTable(
      ['DEVICE', 'MEMORY', 'GPU MEMORY', 'FITS'],
      devices.map((d) => [d.name, gib(d.memoryBytes), d.gpuBytes === 0 ? null : gib(d.gpuBytes), FITS[d.fit]]),
    );
  }
  if (split !== undefined && devices.length > 0) sayPlan(name, split);
  if (missingDiskBytes > 0) say(`the grid’s disk lacks ${gib(missingDiskBytes)} for this download`);
}
