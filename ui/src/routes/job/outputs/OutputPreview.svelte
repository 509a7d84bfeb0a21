<script lang="ts">
  import { resultPart, type ShardReport } from '#contract/api/shard-reports.ts';
  import { listed } from '#sdk/client/pack/amounts.ts';

  import { useSession } from '../../../app/context.ts';
  import { param } from '../../../app/query-params.ts';
  import { useQuery } from '../../../app/query.svelte.ts';
  import { isTransient } from '../../../live/problem.ts';
  import { Action } from '../../../parts/action.svelte.ts';
  import Button from '../../../parts/Button.svelte';
  import { bytes, count } from '../../../parts/format.ts';
  import Problem from '../../../parts/Problem.svelte';
  import { saveFile } from '../../../parts/save-file.ts';
  import Skeleton from '../../../parts/Skeleton.svelte';
  import { loaded } from '../loaded.svelte.ts';
  import PreviewBody from './PreviewBody.svelte';

  /** The standard output and the files of one shard, or what it left when it failed. The parent creates a new instance for each shard. */
  const { job, report }: { job: string; report: ShardReport } = $props();
  const { http } = useSession();
  const query = useQuery({ file: param.text() });
  const MAX_LISTED = 500;
  /** Stands for the standard output in the URL. No file has this path. */
  const STDOUT = '/';

  const output = loaded(
    () => query.current.file,
    async () => (await import('./read-output.ts')).readOutput(http, job, report, query.current.file === STDOUT ? null : query.current.file),
  );
  const files = $derived(output.value?.files ?? []);
  const deleted = $derived(output.value?.deleted ?? []);
  const unlisted = $derived(files.filter((file) => file.path !== null).length - MAX_LISTED);
  const path = $derived(output.value?.path ?? null);
  const shown = $derived(output.value?.shown ?? null);
  const part = $derived(resultPart(report, path === null ? 'stdout' : 'files'));

  const saving = new Action();
  /** The preview may have only the beginning. */
  async function saveStdout(): Promise<void> {
    const response = await http[part?.part ?? 'output'](job, report.shard);
    saveFile(`output-${job.slice(0, 8)}-${report.shard}`, new Blob([await response.blob()], { type: 'application/octet-stream' }));
  }

  function save(): void {
    if (shown !== null && path !== null) saveFile(path.slice(path.lastIndexOf('/') + 1), new Blob([shown.bytes], { type: 'application/octet-stream' }));
  }
</script>

{#if output.problem}
  <Problem problem={output.problem} title="The output could not be read." again={isTransient(output.problem)} />
{:else if output.value === null}
  <Skeleton label="The output is loading" rows={3} />
{:else if files.length === 0}
  <p class="quiet">{report.outputPatterns ? 'No file matched the declared outputs.' : 'It left no regular file.'}</p>
{:else}
  <div class={['output stack', { listed: files.length > 1 }]}>
    {#if files.length > 1}
      <ul aria-label="Output files">
        {#each files.filter((file, n) => n < MAX_LISTED || file.path === null) as file (file.path)}
          <li><button type="button" aria-current={file.path === path ? 'true' : undefined} onclick={() => query.set({ file: file.path ?? STDOUT })}><span>{file.path ?? 'Standard output'}</span><small>{bytes(file.size)}</small></button></li>
        {/each}
        {#if unlisted > 0}<li class="quiet">and {count(unlisted)} more</li>{/if}
      </ul>
    {/if}
    <div class="file stack">
      <div class="toolbar">
        <p><b>{path ?? 'Standard output'}</b> <span class="quiet">of shard {count(report.shard)}{shown === null ? '' : `, ${bytes(shown.size)}`}</span></p>
        {#if path !== null && shown !== null && shown.bytes.length === shown.size}<div class="end"><Button onclick={save}>Save file</Button></div>{/if}
        {#if path === null}<div class="end"><Button busy={saving.busy} onclick={() => saving.run(saveStdout)}>Save output</Button></div>{/if}
      </div>
      {#if part?.unverified && report.output !== null}<p class="quiet">Unverified: the devices of the quorum returned different {path === null ? 'text' : 'files'}.</p>{/if}
      {#if saving.problem}<Problem problem={saving.problem} title="The output could not be saved." />{/if}
      <PreviewBody {shown} name={path ?? 'the standard output'} label="Preview" />
    </div>
  </div>
{/if}
{#if deleted.length > 0}<p class="quiet">It deleted {listed(deleted)}.</p>{/if}

<style>
  .output,
  .file {
    gap: var(--sp-3) var(--sp-5);
    align-items: start;
  }
  @media (min-width: 800px) {
    .listed {
      grid-template-columns: 300px minmax(0, 1fr);
    }
  }
  ul {
    max-height: 420px;
    overflow: auto;
  }
  button {
    display: flex;
    justify-content: space-between;
    gap: var(--sp-3);
    width: 100%;
    padding: 6px var(--sp-2);
    text-align: left;
    border-bottom: 1px solid var(--line);
  }
  button:hover,
  button[aria-current] {
    background: var(--raise);
  }
  button[aria-current] {
    box-shadow: inset 2px 0 var(--verdigris);
  }
  small {
    color: var(--ink-3);
    white-space: nowrap;
  }
</style>
