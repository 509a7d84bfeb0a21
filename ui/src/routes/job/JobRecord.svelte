<script lang="ts">
  import { recordNotes } from '#contract/agent/watch-record.ts';
  import type { JobDescription } from '#contract/api/job-description.ts';
  import { commandText } from '#contract/jobs/command-text.ts';
  import type { Run } from '#contract/jobs/process-fields.ts';
  import { declaredBy } from '#contract/jobs/results-layout.ts';
  import { listed } from '#sdk/client/pack/amounts.ts';

  import { useSession } from '../../app/context.ts';
  import { isTransient } from '../../live/problem.ts';
  import { count, counted } from '../../parts/format.ts';
  import Notice from '../../parts/Notice.svelte';
  import Problem from '../../parts/Problem.svelte';
  import Sentence from '../../parts/Sentence.svelte';
  import { looksLikeData, namedInputs } from '../jobs/new/command-files.ts';
  import { loaded } from './loaded.svelte.ts';
  import { type ShardInputs, usesOfOtherShards } from './other-shards.ts';

  /** What the sandboxes observed of a finished command. */
  interface Props {
    job: string;
    command: Run;
    description: Pick<JobDescription, 'shards' | 'inputPatterns' | 'outputs'>;
    isCaptured?: boolean | undefined;
  }
  const { job, command, description, isCaptured = false }: Props = $props();
  const { http } = useSession();
  const MAX_PATHS = 200;
  /** What the Python client's worker looks for in every job. */
  const WORKER_FILE = /^(\.packages\/|\.corpgrid-\w+$)/;

  const record = loaded(() => job, () => http.watchRecord(job));
  const notes = $derived(record.value ? recordNotes(record.value, 'turning off “Watch for missing files”') : []);
  /** Correct programs also look for files that they do not need. A pipe can hide that a file is missing which the command names, or which looks like data. */
  const named = $derived(new Set(namedInputs(commandText(command))));
  const inputs = loaded(
    () => (description.shards.per === 'file' && record.value?.observations.some(({ kind }) => ['missing', 'unsent', 'listed'].includes(kind)) ? job : null),
    async (): Promise<ShardInputs> => {
      const files = (await http.shardReports(job, 0)).flatMap(({ input }) => input.file ?? []);
      return { files, patterns: files.length < (description.shards.count ?? 0) ? (description.inputPatterns ?? []) : [] };
    },
  );
  /** ImageMagick, for one, looks for its output, and for its input without the folder. */
  const inputNames = $derived(new Set(inputs.value?.files.map((file) => file.slice(file.lastIndexOf('/') + 1))));
  const isOutput = $derived(declaredBy(description.outputs ?? []));
  const isData = (path: string): boolean => looksLikeData(path) && !isOutput(path) && !inputNames.has(path) && (description.shards.per !== 'file' || Boolean(inputs.value));
  const subjectsOf = (wanted: string): string[] => (record.value?.observations ?? []).flatMap(({ kind, subject }) => (kind === wanted ? subject : []));
  /** A checked record may have absolute paths for the working directory. */
  const workdir = $derived(isCaptured ? undefined : subjectsOf('checked')[0]);
  const relative = (path: string): string => (workdir && path.startsWith(`${workdir}/`) ? path.slice(workdir.length + 1) : path);
  const observations = $derived((record.value?.observations ?? []).map((each) => ({ ...each, subject: relative(each.subject) })));
  const ofOtherShards = $derived(inputs.value ? usesOfOtherShards(observations, inputs.value) : []);
  const connections = $derived(subjectsOf('connection'));
  const missing = $derived(
    observations
      .filter(({ kind, subject }) => kind === 'unsent' || (kind === 'missing' && (isCaptured || !/^([/~]|\.\.\/)/.test(subject)) && !WORKER_FILE.test(subject)))
      .filter(({ kind, subject, failed }) => failed || kind === 'unsent' || named.has(subject) || isData(subject))
      .sort((a, b) => Number(b.failed) - Number(a.failed)),
  );

  /** A machine has chosen the text, and could otherwise hide or reorder its characters. */
  function visible(text: string): string {
    return text.replaceAll(/\p{C}/gu, '\ufffd');
  }
</script>

{#if record.problem && !isTransient(record.problem)}
  <Problem problem={record.problem} title="The paths that the command did not find could not be read." />
{/if}
{#each notes as note (note)}<p class="quiet"><Sentence text={visible(note)} /></p>{/each}
{#if connections.length > 0}
  <p class="quiet">The job has no network, so the command could not reach <code>{visible(listed(connections, 3))}</code>.</p>
{/if}
{#if ofOtherShards.length > 0}
  <Notice tone="warn">
    <p>
      The command looked for <code>{visible(listed(ofOtherShards, 3))}</code> and did not get the inputs of other shards there, so the results may be wrong. A file
      that fits “Files that match” goes only to its own shard. To give it to every shard, run the job again with patterns that do not match it.
    </p>
  </Notice>
{/if}
{#if missing.length > 0}
  <details class="secondary">
    <summary>The command did not find {counted(missing.length, 'path')}{isCaptured ? '' : ' in its working directory'}</summary>
    <p>Programs also look for files that they do not need. If your folder has one of these, send it with the job.</p>
    <ul aria-label="Paths that were not found">
      {#each missing.slice(0, MAX_PATHS) as { subject, shard, failed }, index (index)}
        <li><code>{visible(subject)}</code> <span class="footnote">shard {shard}{failed ? ', which failed' : ''}</span></li>
      {/each}
      {#if missing.length > MAX_PATHS}<li>and {count(missing.length - MAX_PATHS)} more</li>{/if}
    </ul>
  </details>
{/if}

<style>
  summary {
    width: fit-content;
  }
  details > p,
  ul {
    margin-top: var(--sp-2);
  }
  p,
  code {
    overflow-wrap: anywhere;
  }
  span {
    margin-left: var(--sp-2);
  }
</style>
