import { randomUUID } from 'node:crypto';

import { expect, it } from 'vitest';

import { AdmissionControl } from '#gateway/inference/admission.ts';
import { admitAndParse, admitToModel, type InferenceContext, receiptIds } from '#gateway/inference/intake.ts';

it('a response with hundreds of choices keeps its headers within what clients accept', () => {
  const context = { args: { randomId: randomUUID } } as unknown as InferenceContext;
  const by = { keyId: 'key', tenant: 't', name: 'k', role: 'submitter' } as const;
  const { names, headers } = receiptIds(context, { by, body: {}, requestId: randomUUID() }, 512);
  expect(new Set(names).size).toBe(512);
  expect(headers['x-corpgrid-receipt']?.split(', ')).toEqual(names.slice(0, 64));
  expect(headers['x-corpgrid-receipt']?.length).toBeLessThan(4_096);
});

it('the rate limit applies before schemas are compiled, and counts invalid requests', async () => {
  const limits = { requestsPerMinute: 2, tokensPerMinute: 100_000, monthlyTokens: null };
  const admission = new AdmissionControl({ keyLimits: async () => limits, usageSums: async () => [] }, { now: () => 0, wall: () => 0 });
  const args = { foundModels: { find: () => ({ model: { name: 'm' } }) }, host: { clock: { now: () => 0 } } };
  const context = { args, admission } as unknown as InferenceContext;
  const call = { by: { keyId: 'key', tenant: 't', name: 'k', role: 'submitter' }, body: {}, requestId: 'r' } as const;
  let parsed = 0;
  const parse = (): number => (parsed += 1);
  await admitAndParse(context, call, parse);
  const { admitted } = await admitToModel(context, call, 'm', 10);
  expect(admitted.headers['x-ratelimit-remaining-requests']).toBe('1');
  const wrong = (): never => {
    throw new Error('no schema');
  };
  await expect(admitAndParse(context, call, wrong)).rejects.toThrow('no schema');
  await expect(admitAndParse(context, call, parse)).rejects.toMatchObject({ admission: { limit: 'requests' } });
  expect(parsed).toBe(1);
});
