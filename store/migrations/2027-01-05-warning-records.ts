import { Migration } from '@mikro-orm/migrations';

import { rewriteRows } from './rewrite-rows.ts';

/** The patterns match the texts that releases up to 0.5.0 stored. */

const NOTE = 'note: ';
const WORD = String.raw`(?:'[^']*'|\\'|[^\s'\\])+`;
const ADVICE = new RegExp(String.raw` not collected\. To get (?:it|them), add((?: --output ${WORD})+) \(\x60outputs\x60 in a job file\)$`);

/** The warnings that code reads. The first match counts. */
const CODES: readonly (readonly [code: string, text: RegExp])[] = [
  ['faults', /^(overruled failures on|the job waits for another machine to check a failure on) /],
  ['uncollected', ADVICE],
  ['losing', /keeps losing its progress/],
  ['no-results', /no new or changed file matched the declared outputs, so only shards\.json was written/],
  ['empty', /no new or changed file matched the declared outputs/],
];

function outputsIn(line: string): string[] {
  const words = (ADVICE.exec(line)?.[1] ?? '').matchAll(new RegExp(` --output (${WORD})`, 'g'));
  return Array.from(words, ([, word = '']) => word.replaceAll(/'([^']*)'|\\(')/g, '$1$2'));
}

/** `advised`: the patterns of all lines. Up to version 0.4.0, they are only in the text. */
function recordsOf(warning: string, advised: readonly string[] | null): object[] {
  const lines = warning.split('\n').filter((line) => line !== '');
  const outputs = advised ?? lines.filter((line) => !line.startsWith(NOTE)).flatMap(outputsIn);
  const adviceLine = lines.find((line) => ADVICE.test(line)) ?? lines[0];
  return lines.map((line) => ({
    code: CODES.find(([, text]) => text.test(line))?.[0] ?? 'other',
    ...(line.startsWith(NOTE) ? { text: line.slice(NOTE.length), isNote: true } : { text: line }),
    ...(line === adviceLine && outputs.length > 0 && { outputs }),
  }));
}

/** Replaces the text of a job's warnings and notes with records. A notice keeps only the warnings, which are all that it sends. */
export class WarningRecords extends Migration {
  override async up(): Promise<void> {
    await this.execute('alter table jobs add column warnings jsonb');
    await rewriteRows<{ id: string; warning: string; advised: string[] | null }>(this, {
      select: `select id, warning, advised_outputs as advised from jobs where warning <> ''`,
      change: ({ id, warning, advised }) => ({ id, warnings: recordsOf(warning, advised) }),
      update: 'update jobs j set warnings = n.warnings from json_to_recordset(?::json) n (id uuid, warnings jsonb) where j.id = n.id',
    });
    this.addSql('alter table jobs drop column warning, drop column advised_outputs');
    this.addSql(`
      update notices set warning = (
        select string_agg(line, chr(10) order by n) from unnest(string_to_array(warning, chr(10))) with ordinality l (line, n)
        where line not like '${NOTE}%'
      ) where warning like '%${NOTE}%'`);
  }

  override down(): void {
    this.addSql('alter table jobs add column warning text, add column advised_outputs jsonb');
    this.addSql(`
      update jobs set advised_outputs = nullif(jsonb_path_query_array(warnings, '$[*].outputs[*]'), '[]'), warning = (
        select string_agg(case when w -> 'isNote' is null then '' else '${NOTE}' end || (w ->> 'text'), chr(10) order by n)
        from jsonb_array_elements(warnings) with ordinality e (w, n)
      ) where warnings is not null`);
    this.addSql('alter table jobs drop column warnings');
  }
}
