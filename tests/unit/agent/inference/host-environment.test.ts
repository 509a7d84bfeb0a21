import { expect, it } from 'vitest';

import { hostEnvironment } from '#agent/inference/host-environment.ts';

it('passes on what a process and the caches of GPU drivers need, no secret, and one time zone everywhere', () => {
  const agent = {
    PATH: '/bin', LANG: 'C.UTF-8', TZ: 'Asia/Tokyo', CUDA_VISIBLE_DEVICES: '0', HOME: '/home/somebody', CORPGRID_KEY: 'secret', AWS_SECRET_ACCESS_KEY: 'secret',
    DATABASE_URL: 'postgres://a:b@c/d', NODE_OPTIONS: '--inspect', LD_PRELOAD: '/tmp/evil.so', NODE_LLAMA_CPP_DEBUG: 'true',
  }; // prettier-ignore
  expect(hostEnvironment(agent)).toEqual({
    PATH: '/bin',
    LANG: 'C.UTF-8',
    TZ: 'UTC',
    GGML_NO_BACKTRACE: '1',
    CUDA_VISIBLE_DEVICES: '0',
    HOME: '/home/somebody',
  });
});

it('shows the host its GPUs and no others', () => {
  const agent = { CUDA_VISIBLE_DEVICES: '0,1,2', GGML_VK_VISIBLE_DEVICES: '0' };
  expect(hostEnvironment(agent, { CUDA_VISIBLE_DEVICES: 'GPU-2,GPU-0' })).toEqual({
    CUDA_VISIBLE_DEVICES: 'GPU-2,GPU-0',
    GGML_VK_VISIBLE_DEVICES: '0',
    TZ: 'UTC',
    GGML_NO_BACKTRACE: '1',
  });
});
