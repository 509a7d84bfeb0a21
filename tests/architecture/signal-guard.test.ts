import { expect, it } from 'vitest';

it('a test cannot signal its own process group', () => {
  expect(() => process.kill(0, 'SIGCONT')).toThrow('to process 0');
  expect(process.kill(process.pid, 0)).toBe(true);
});
