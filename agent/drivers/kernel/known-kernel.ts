import type { KernelLaunch } from '#contract/jobs/kernels/gpu-kernel.ts';
import type { KernelLanguage } from '#contract/jobs/kernels/kernel-sources.ts';

/** A kernel with a known result, in every language. Each step adds `input[i] * factor + step` to `output[i]`. */

export const KNOWN_LAUNCH: KernelLaunch = {
  entry: 'known',
  workgroups: [3],
  block: [1],
  outputBytes: 12,
  scalars: [{ name: 'factor', type: 'u32' }],
  steps: 2,
};
export const KNOWN_ARGS = ['factor=3'];
export const KNOWN_INPUT = [40, 50, 60];
export const KNOWN_OUTPUT = [241, 301, 361];

export const KNOWN_SOURCES: Readonly<Record<KernelLanguage, string>> = {
  wgsl: `
@group(0) @binding(0) var<storage, read> input: array<u32>;
@group(0) @binding(1) var<storage, read_write> output: array<u32>;
@group(0) @binding(2) var<uniform> step: u32;
override factor: u32;
@compute @workgroup_size(1) fn known(@builtin(global_invocation_id) id: vec3<u32>) { output[id.x] += input[id.x] * factor + step; }
`,
  cu: `
extern "C" __global__ void known(const unsigned *input, unsigned *output, unsigned step, unsigned factor) {
  output[blockIdx.x] += input[blockIdx.x] * factor + step;
}
`,
  // The driver compiles PTX for any GPU that is at least as new as its target.
  ptx: `
.version 6.3
.target sm_50
.address_size 64
.visible .entry known(.param .u64 input, .param .u64 output, .param .u32 step, .param .u32 factor)
{
  .reg .u32 %index, %step, %factor, %value, %sum;
  .reg .u64 %from, %to;
  ld.param.u64 %from, [input];
  ld.param.u64 %to, [output];
  ld.param.u32 %step, [step];
  ld.param.u32 %factor, [factor];
  mov.u32 %index, %ctaid.x;
  mad.wide.u32 %from, %index, 4, %from;
  mad.wide.u32 %to, %index, 4, %to;
  ld.u32 %value, [%from];
  ld.u32 %sum, [%to];
  mad.lo.u32 %value, %value, %factor, %step;
  add.u32 %sum, %sum, %value;
  st.u32 [%to], %sum;
  ret;
}
`,
  metal: `
kernel void known(device const uint *input [[buffer(0)]], device uint *output [[buffer(1)]], constant uint &step [[buffer(2)]],
                  constant uint &factor [[buffer(3)]], uint id [[thread_position_in_grid]]) {
  output[id] += input[id] * factor + step;
}
`,
};
