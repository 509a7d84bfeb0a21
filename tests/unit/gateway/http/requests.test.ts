import { describe, expect, it } from 'vitest';

import { bearerOf } from '#gateway/http/requests.ts';

describe('the API key of a request', () => {
  it.each([
    [{ authorization: 'Bearer cg_a' }, 'cg_a'],
    [{ authorization: 'bearer  cg_a ' }, 'cg_a'],
    [{ 'x-api-key': 'cg_b' }, 'cg_b'],
    [{ authorization: 'Bearer cg_a', 'x-api-key': 'cg_b' }, 'cg_a'],
    [{ authorization: 'Bearer', 'x-api-key': 'cg_b' }, 'cg_b'],
    [{ authorization: 'Basic dXNlcjpwYXNz', 'x-api-key': 'cg_b' }, 'cg_b'],
    [{ authorization: 'Basic dXNlcjpwYXNz' }, undefined],
    [{}, undefined],
  ])('of %j is %s', (headers, key) => {
    expect(bearerOf({ headers })).toBe(key);
  });
});
