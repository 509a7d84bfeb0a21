import { expect, it } from 'vitest';

import { BuildFailure } from '#agent/builds/build-failure.ts';
import { BuildTarget } from '#agent/builds/build-target.ts';

it('a build for Apple silicon targets macOS 14, unless its lock decides', () => {
  const locks = [undefined, {}, { minSystem: '15.0' }];
  expect(locks.map((lock) => new BuildTarget('darwin-arm64', lock).minSystem)).toEqual(['14.0', undefined, '15.0']);
});

it.each([
  ['a has no wheels with a matching platform tag', [undefined, '2.31', '2.34', '2.35', '2.39']],
  ['a requires __glibc >=2.50', [undefined, '2.31', '2.34', '2.35', '2.39']],
  ['a was not found in the package registry', [undefined]],
])('a build that fails with "%s" has tried %j', async (message, versions) => {
  const target = new BuildTarget('linux-x64');
  const tried: unknown[] = [];
  function resolve(): Promise<never> {
    tried.push(target.minSystem);
    return Promise.reject(new BuildFailure(message));
  }
  await expect(target.raisedFor(resolve)).rejects.toThrow(message);
  expect(tried).toEqual(versions);
});
