import type { ModelKind } from '#contract/inference/model-kind.ts';
import { GridError } from '#runtime/errors.ts';
import type { Batch } from '#sdk/client/api/models.ts';
import type { TableFormat } from '#sdk/client/batches/output-table.ts';
import { planTable, type TableFlags } from '#sdk/client/batches/plan-table.ts';
import type { KeepChoice, StoredAnswers, TableHost } from '#sdk/client/batches/table-plan.ts';
import { Packing } from '#sdk/client/pack/packing.ts';

import { writeFiles } from './file-sets.ts';
import { temporaryFolder } from './temporary-folder.ts';

interface Body {
  readonly messages?: { content: string }[];
}
export const said = (content: string, reason = 'stop'): object => ({ choices: [{ finish_reason: reason, message: { content } }] });
export const promptOf = (body: Body): string => body.messages?.[0]?.content ?? '';

/** The batch API in memory. A batch runs when it is polled. */
export function fakeGrid(reply: (body: Body) => object = (body) => said(promptOf(body).toUpperCase()), kind: ModelKind | null = 'chat') {
  const files: string[] = [];
  const batches: Batch[] = [];
  const grid = { fingerprint: 'one', context: 256, isIdentified: true, losesResponse: false, reply, files, batches, sent: [] as Body[] };
  /** `signs` are added to each response. */
  const server = {
    isOffline: false,
    signs: {},
    listed: undefined as string | undefined,
    kindAfterStart: undefined as ModelKind | undefined,
  };
  /** Without a reply, a question fails the run. */
  const user = { keeps: undefined as boolean | undefined, questions: [] as string[] };
  const store = (lines: object[]): string | null =>
    lines.length === 0 ? null : String(files.push(lines.map((line) => JSON.stringify(line)).join('\n')) - 1);
  const revisions: Record<string, string> = {};
  let discards = 0;
  const api: TableHost['api'] = {
    requestRevisions: async () => ({ revisions }),
    async discardAnswers(requests) {
      discards++;
      for (const request of requests) revisions[request] = String(discards);
      return { revisions };
    },
    async callableModel(id) {
      if (server.isOffline) throw new GridError('NOT_FOUND', `The model '${id}' does not exist`);
      return {
        id,
        kind: (batches.length > 0 ? server.kindAfterStart : undefined) ?? kind,
        fingerprint: grid.fingerprint,
        context_length: grid.context,
        weights_identified: grid.isIdentified,
        listed_weights: server.listed,
      };
    },
    addFile: async (form) => ({ id: String(files.push(await (form.get('file') as Blob).text()) - 1) }),
    async openFile(id) {
      if (files[Number(id)] === undefined) throw new GridError('NOT_FOUND', `No file found with id '${id}'`);
      return new Response(files[Number(id)]);
    },
    device: async (id) => ({ name: `gpu-${id}` }) as Awaited<ReturnType<TableHost['api']['device']>>,
    batches: async () => ({ data: batches.toReversed() }),
    async createBatch(order) {
      const open = { status: 'in_progress', errors: null, output_file_id: null, error_file_id: null, created_at: batches.length };
      batches.push({ ...order, ...open, id: String(batches.length), request_counts: { total: 0, completed: 0, failed: 0 } } as Batch);
      if (grid.losesResponse) throw new GridError('UNREACHABLE', 'the connection broke');
      return batches.at(-1) as Batch;
    },
    async batch(id) {
      const batch = batches[Number(id)];
      if (batch.status === 'completed') return batch;
      const lines = files[Number(batch.input_file_id)].trim().split('\n');
      const responses = lines.map((line) => {
        const { custom_id, body } = JSON.parse(line) as { custom_id: string; body: Body };
        grid.sent.push(body);
        const response = { body: grid.reply(body), model_fingerprint: grid.fingerprint, answered_at: grid.sent.length, ...server.signs };
        return { custom_id, response, error: null };
      });
      const only = (failed: boolean) => store(responses.filter(({ response }) => 'error' in response.body === failed).reverse());
      return (batches[Number(id)] = { ...batch, status: 'completed', output_file_id: only(false), error_file_id: only(true) });
    },
  };
  async function keepsAnswers({ cause, condition, answers }: KeepChoice): Promise<boolean> {
    user.questions.push(`${cause}: ${answers}`);
    if (user.keeps === undefined) throw new GridError('CONFLICT', [cause, condition].join('; '));
    return user.keeps;
  }
  const host: TableHost = { api, follow: (poll) => poll().catch(poll), onProgress() {}, keepsAnswers };

  async function plan(given: Parameters<typeof writeFiles>[1], flags: Partial<TableFlags>, place?: string, stored?: StoredAnswers) {
    const folder = place ?? (await temporaryFolder('table'));
    await writeFiles(folder, given);
    const source = 't.csv' in given ? { csv: 't.csv', prompt: '{text}' } : 't.jsonl' in given && { jsonl: 't.jsonl', prompt: '{text}' };
    return planTable(host, new Packing(folder), { model: 'm', ...source, ...flags }, stored);
  }
  async function run(
    given: Parameters<typeof plan>[0],
    flags: Partial<TableFlags> = {},
    format: TableFormat = 'csv',
    stored?: StoredAnswers,
    place?: string,
  ) {
    const planned = await plan(given, flags, place, stored);
    await planned.start();
    await planned.finish();
    const bytes = Buffer.concat([...planned.bytes(format)]);
    return {
      bytes,
      text: bytes.toString(),
      failures: planned.failures(),
      notes: planned.failureNotes('run it again'),
      stored: planned.stored,
    };
  }
  return Object.assign(grid, { api, user, server, plan, run });
}
