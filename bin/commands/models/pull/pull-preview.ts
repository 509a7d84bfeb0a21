import { print, printTable } from '#bin/terminal/print.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { ONNX, ONNX_FILES } from '#contract/gguf/gguf-onnx.ts';
import { contextNote, type FitKind, type ModelPreview } from '#contract/inference/model-fit.ts';
import { kindOf } from '#contract/inference/model-kind.ts';

import { printPlan } from '../split-plan.ts';

const FITS: Readonly<Record<FitKind, string>> = { gpu: 'GPU', offload: 'GPU and main memory', memory: 'main memory', none: 'no' };

export function printPreview(preview: ModelPreview): void {
  const { name, file, isConverted, size, facts, contextSize, minBytes, needsBytes, devices, split, missingDiskBytes, engineNote } = preview;
  const needs = [...new Set([sizeText(minBytes), sizeText(needsBytes)])].join(' to ');
  const converted = facts.architecture === ONNX ? ONNX_FILES.graph : 'safetensors';
  printTable(
    ['MODEL', 'KIND', 'FILE', 'DOWNLOAD', 'NEEDS', 'CONTEXT'],
    [[name, `${kindOf(facts)} (${facts.architecture})`, isConverted ? converted : file, sizeText(size), needs, contextSize]],
  );
  for (const note of [engineNote, contextNote(name, preview)]) if (note !== undefined) print(note);
  print('');
  if (devices.length === 0) print('no connected device serves models');
  else {
    printTable(
      ['DEVICE', 'MEMORY', 'GPU MEMORY', 'FITS'],
      devices.map((d) => [d.name, sizeText(d.memoryBytes), d.gpuBytes === 0 ? null : sizeText(d.gpuBytes), FITS[d.fit]]),
    );
  }
  if (split !== undefined && devices.length > 0) printPlan(name, split);
  if (missingDiskBytes > 0) print(`the grid’s disk lacks ${sizeText(missingDiskBytes)} for this download`);
}
