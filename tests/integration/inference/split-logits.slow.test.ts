import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { readGgufHeader } from '#agent/inference/gguf-header.ts';
import { koffi } from '#agent/inference/stages/child/libllama.ts';
import {
  allowsSlice,
  type CutPoints,
  cutPointsOf,
  SPLIT_ARCHITECTURES,
  type SplitArchitecture,
} from '#contract/gguf/split-architectures.ts';
import { MAX_BATCH_ROWS } from '#contract/inference/stage-frame.ts';
import { countDifferingRows, lib, logitsOf } from '#tests/support/gguf/slice-logits.ts';
import { writeSlices } from '#tests/support/gguf/slices.ts';
import { deepSeek, type SplitModel, writeSplitModel } from '#tests/support/gguf/split-models.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

/** A sliding window's cache holds the window and a batch, so a prompt that is this much longer also reuses its cells. */
const BEYOND_WINDOW = 800;

async function modelOf(architecture: SplitArchitecture, model?: SplitModel) {
  const file = path.join(await temporaryFolder('split'), 'model.gguf');
  writeSplitModel(file, architecture, model);
  const header = readGgufHeader(file);
  const points = cutPointsOf(header) as CutPoints;
  expect(points).not.toHaveProperty('reason');
  const window = Math.max(...(header.layout?.layers ?? []).map((layer) => layer.window));
  const promptLength = window === 0 ? MAX_BATCH_ROWS + 20 : window + BEYOND_WINDOW;
  // The reference is the model's own file, computed from tokens.
  const whole = logitsOf([{ path: file, layers: { from: 0, to: points.layers }, modelLayers: points.layers }], promptLength);
  const values = whole.flatMap((bits) => [...new Float32Array(bits.buffer)]);
  expect(values.every((value) => Number.isFinite(value))).toBe(true);
  expect(new Set(values).size).toBeGreaterThan(values.length / 2);

  const differingRows = async (cuts: readonly number[]): Promise<number> =>
    countDifferingRows(whole, logitsOf(await writeSlices(file, cuts), promptLength));
  return { points, differingRows };
}

describe('a split model has the logits of the whole one, bit for bit', () => {
  it.each(Object.keys(SPLIT_ARCHITECTURES) as SplitArchitecture[])('%s', { timeout: 300_000 }, async (architecture) => {
    const { points, differingRows } = await modelOf(architecture);
    const { cuts } = points;
    // All cuts at once give the shortest stages. One cut gives long ones, which begin and end within the dense layers or after them.
    const plans = [cuts, cuts.slice(0, 1), cuts.slice(-1), cuts.slice(cuts.length / 2).slice(0, 1)];
    for (const plan of new Map(plans.map((each) => [each.join(), each])).values())
      expect(await differingRows(plan), `cut at ${plan.join()}`).toBe(0);
  });

  it('DeepSeek V2 Lite, which the engine recognises by its 27 layers', async () => {
    const { differingRows } = await modelOf('deepseek2', deepSeek(27, 1));
    expect(await differingRows([9, 20])).toBe(0);
  });
});

describe('a cut that is not permitted', () => {
  it('within the pattern of sliding windows gives other logits, so the comparison can fail', async () => {
    const { points, differingRows } = await modelOf('gpt-oss');
    expect(points.cuts).not.toContain(5);
    expect(await differingRows([5])).toBeGreaterThan(0);
  });

  it('that leaves 27 layers of a DeepSeek does not load', async () => {
    const { points, differingRows } = await modelOf('deepseek2', deepSeek(30, 1));
    expect(allowsSlice(points, { from: 3, to: 30 })).toBe(false);
    await expect(differingRows([3])).rejects.toThrow('could not load');
  });
});

describe("the structures have libllama's layout", () => {
  it('llama_model_params', () => {
    expect(lib.modelDefaults()).toEqual({
      devices: null, tensor_buft_overrides: null, n_gpu_layers: -1, split_mode: 1, load_mode: -1, lazy_mode: 1, main_gpu: 0, tensor_split: null,
      progress_callback: null, progress_callback_user_data: null, kv_overrides: null, vocab_only: false, check_tensors: false,
      use_extra_bufts: true, no_host: false, no_alloc: false, load_mtp: false,
    }); // prettier-ignore
  });

  it('llama_context_params', () => {
    expect(lib.contextDefaults()).toEqual({
      n_ctx: 512, n_batch: 2048, n_ubatch: 512, n_seq_max: 1, n_rs_seq: 0, n_outputs_max: 0, n_outputs_max_per_seq: 1, n_threads: 4,
      n_threads_batch: 4, ctx_type: 0, rope_scaling_type: -1, pooling_type: -1, attention_type: -1, flash_attn_type: -1, rope_freq_base: 0,
      rope_freq_scale: 0, yarn_ext_factor: -1, yarn_attn_factor: -1, yarn_beta_fast: -1, yarn_beta_slow: -1, yarn_orig_ctx: 0, defrag_thold: -1,
      cb_eval: null, cb_eval_user_data: null, type_k: 1, type_v: 1, moe_cache_size: 0, abort_callback: null, abort_callback_data: null, embeddings: false,
      offload_kqv: true, no_perf: true, op_offload: true, swa_full: true, kv_unified: false, samplers: null, n_samplers: 0, ctx_other: null,
    }); // prettier-ignore
  });

  it('ggml_type_traits', () => {
    expect(koffi.decode(lib.typeTraits(8), 'ggml_type_traits')).toMatchObject({
      type_name: 'q8_0',
      blck_size: 32,
      type_size: 34,
      is_quantized: true,
    });
  });
});
