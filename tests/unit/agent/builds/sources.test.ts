import { expect, it } from 'vitest';

import { BuildNetwork } from '#agent/builds/build-network.ts';
import { readNpmSources } from '#agent/builds/sources/npm-sources.ts';
import { readPythonSources } from '#agent/builds/sources/python-sources.ts';
import { cudaOfLock } from '#contract/environments/cuda-version.ts';
import { proxyFor } from '#runtime/net/proxy.ts';

const machineWith = (files: Record<string, string>, env = {}) => ({ env, home: '/h', read: (file: string) => files[file] });

it('a registry in npm’s noproxy is reached directly', () => {
  const machine = machineWith({ '/h/.npmrc': 'proxy=http://proxy.example:3128\nnoproxy=corp.example,other.example' });
  const { upstream } = new BuildNetwork(machine, readNpmSources(machine)).proxyOptions(() => undefined);
  const proxies = ['https://npm.corp.example', 'https://public.example'].map((url) => proxyFor(new URL(url), upstream));
  expect(proxies).toEqual([undefined, 'http://proxy.example:3128']);
});

it('uv’s index strategy is the builder’s, also with the indexes of pip', () => {
  const toml = { '/etc/uv/uv.toml': '[pip]\nindex-strategy = "unsafe-best-match"' };
  const machines = [machineWith({}), machineWith(toml), machineWith(toml, { UV_INDEX_STRATEGY: 'first-index' })];
  expect(machines.map((machine) => readPythonSources(machine).indexStrategy)).toEqual([undefined, 'unsafe-best-match', 'first-index']);
});

it('PyTorch’s index brings the host of its files', () => {
  const machine = machineWith({}, { UV_INDEX: 'https://download.pytorch.org/whl/cu126' });
  const sources = readPythonSources(machine);
  const network = new BuildNetwork(machine, sources);
  for (const index of sources.indexes) network.add(index);
  expect(network.proxyOptions(() => undefined).scopeFor('download-r2.pytorch.org:443')).not.toBeNull();
});

it.each([
  [{ pip: ['torch==2.16.0', 'nvidia-cuda-runtime==13.2.86 --hash=sha256:aa'] }, 13],
  [{ pip: ['nvidia-cuda-runtime-cu12==12.8.90', 'nvidia-cuda-runtime==13.2.86'] }, 12],
  [{ conda: [{ channel: 'conda-forge', file: 'linux-64/cuda-cudart-12.9.79-h5888daf_0.conda' }] }, 12],
  [{ pip: ['numpy==2.3.0'] }, undefined],
])('the CUDA version of %j is %s', (lock, cuda) => expect(cudaOfLock(lock)).toBe(cuda));
