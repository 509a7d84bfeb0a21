import { describe, expect, test } from 'vitest';

import { explainFailure } from '#agent/builds/build-failure.ts';
import { mayRelay } from '#agent/builds/source-relay.ts';
import { readCondaSources } from '#agent/builds/sources/conda-sources.ts';
import { environmentId } from '#actors/environments/build-job.ts';
import { splitPackages } from '#contract/environments/environment-fields.ts';
import { readScriptHeader } from '#sdk/client/pack/environment/script-header.ts';

describe('requests for environments', () => {
  test('a comma in a version range or in extras does not separate packages', () => {
    expect(splitPackages('python=3.12,numpy>=1,<2, uvicorn[a,b],7zip')).toEqual(['python=3.12', 'numpy>=1,<2', 'uvicorn[a,b]', '7zip']);
  });

  test('the id depends on the tenant, and not on the order of packages', () => {
    const idOf = (tenant: string, conda: string[]): string => environmentId(tenant, { request: { conda }, platform: 'linux-x64' });
    expect(idOf('a', ['x', 'y'])).toBe(idOf('a', ['y', 'x']));
    expect(idOf('a', ['x'])).not.toBe(idOf('b', ['x']));
  });

  test('a PEP 723 header gives Python and the requirements', () => {
    const lines = ['# /// script', '# requires-python = ">= 3.11"', '# dependencies = ["rich<14"]', '# ///'];
    expect(readScriptHeader('x.py', lines)).toEqual({ python: 'python>=3.11', pip: ['rich<14'] });
  });
});

describe('builds', () => {
  test('credentials are taken out of the address of a channel', () => {
    const read = (file: string) => (file === '/h/.condarc' ? 'channels: ["https://u:p@conda.example/t/secret/main"]' : undefined);
    const { url, ...credentials } = readCondaSources({ env: {}, home: '/h', read }).channel('main');
    expect(url.href).toBe('https://conda.example/main');
    expect(credentials).toEqual({ authorization: 'Basic dTpw', token: '/t/secret', tokenAt: 0 });
  });

  test('the relay serves packages, and not the API of a registry', () => {
    const source = { url: new URL('https://npm.example/npm/') };
    const paths = ['/npm/@a%2fb', '/npm/b/-/b-1.0.0.tgz', '/npm/-/whoami', '/api/keys'];
    expect(paths.map((path) => mayRelay(source, path))).toEqual([true, true, false, false]);
  });

  test('a failure has the reason of the tool and a fix', () => {
    const output = 'Could not solve for environment specs\n  └─ nope =* * does not exist (perhaps a typo or a missing channel).';
    expect(explainFailure({ tool: 'micromamba', goal: 'solve the packages', output })).toMatch(
      /nope =\* \* does not exist.*Fix: check the name/,
    );
  });
});
