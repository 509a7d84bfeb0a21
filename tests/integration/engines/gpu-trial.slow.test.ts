import { execFileSync } from 'node:child_process';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { tryOwnEngine } from '#agent/inference/llama-cpp/engine-trial.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const VULKAN = process.env['CORPGRID_VULKAN'] ?? '';
const SOFTWARE = { VK_DRIVER_FILES: VULKAN, GGML_VK_VISIBLE_DEVICES: '0' };

describe.skipIf(VULKAN === '')('the trial of an engine', () => {
  it('computes on a working GPU', async () => {
    expect(await tryOwnEngine('vulkan', SOFTWARE)).toMatchObject({ names: [expect.any(String)], failure: undefined });
  });

  it('does not pass if the GPU is listed and the first kernel aborts', async () => {
    const library = path.join(await temporaryFolder('gpu-trial'), 'broken.so');
    const input = 'void ggml_backend_graph_compute_async() { fputs("CUDA error: unsupported PTX\\n", stderr); abort(); }';
    execFileSync('gcc', ['-shared', '-fPIC', '-include', 'stdio.h', '-include', 'stdlib.h', '-o', library, '-xc', '-'], { input });
    expect(await tryOwnEngine('vulkan', { ...SOFTWARE, LD_PRELOAD: library })).toMatchObject({ failure: 'unsupported PTX' });
  });
});
