<script lang="ts">
  import type { Batch } from '#sdk/client/api/models.ts';
  import { hasEnded, problemLines } from '#sdk/client/batches/progress.ts';

  import { useNow, useSession } from '../../app/context.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import type { CellKind } from '../../charts/cell-kinds.ts';
  import { Action } from '../../parts/action.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Cell from '../../parts/Cell.svelte';
  import Confirm from '../../parts/Confirm.svelte';
  import { clock, count } from '../../parts/format.ts';
  import Problem from '../../parts/Problem.svelte';
  import { saveFile } from '../../parts/save-file.ts';
  import Section from '../../parts/Section.svelte';
  import Column from '../../parts/table/Column.svelte';
  import DataTable from '../../parts/table/DataTable.svelte';

  /** The latest batches; with `names`, those of the tables for that model. */
  const { names }: { names?: readonly string[] } = $props();
  const { http } = useSession();
  const now = useNow();
  const LIMIT = 100;
  /** Older ones are shown only while they run. */
  const SHOWN = 30;
  const POLL_MS = 2_000;
  const list = usePolled(http.batches, () => [LIMIT], POLL_MS);
  const download = new Action();
  let cancellation: Confirm;

  const matching = $derived((list.value?.data ?? []).filter(({ metadata }) => names?.includes(metadata?.['model'] ?? '') ?? true));
  const batches = $derived(matching.filter((batch, at) => at < SHOWN || !hasEnded(batch)));
  /** The unfinished batches that may need the model. One from a file of requests does not say which model it uses. */
  export const unfinished = (): string[] => (list.value?.data ?? []).filter((batch) => !hasEnded(batch) && (matching.includes(batch) || batch.metadata?.['model'] === undefined)).map(nameOf);
  export const latest = (): Batch | undefined => matching[0];
  const nameOf = ({ id, metadata }: Batch): string => metadata?.['name'] ?? id;

  function glyphOf(batch: Batch): CellKind {
    if (!hasEnded(batch)) return batch.status === 'validating' ? 'waiting' : 'running';
    if (batch.status === 'completed') return batch.request_counts.failed === 0 ? 'agreed' : 'dissent';
    return batch.status === 'cancelled' ? 'blocked' : 'failed';
  }
  const save = (id: string, name: string): Promise<boolean> => download.run(async () => saveFile(name, await (await http.openFile(id)).blob()));
  const cancel = (batch: Batch): void => cancellation.ask(`Cancel the batch ${nameOf(batch)}?`, () => http.cancelBatch(batch.id).then(list.refresh));
</script>

{#if batches.length > 0}
  <Section title="Batches" hint="The files have a line for each request, in the format of OpenAI’s Batch API.">
    {#if list.problem}<Problem problem={list.problem} title="The batches could not be read." again />{/if}
    {#if download.problem}<Problem problem={download.problem} title="The file could not be downloaded." />{/if}
    <DataTable rows={batches} key={({ id }) => id}>
      {#snippet columns(batch)}
        {const { id, status, request_counts: counts, output_file_id: output, error_file_id: errors } = $derived(batch)}
        {const model = $derived(batch.metadata?.['model'])}
        <Column name="Batch" kind="header" title={id}>{nameOf(batch)}</Column>
        {#if !names}<Column name="For">{#if model}<a href="/models/{encodeURIComponent(model)}">{model}</a>{:else}{batch.endpoint}{/if}</Column>{/if}
        <Column name="Started" width="96px" desktopOnly>{clock(batch.created_at * 1_000, now.current)}</Column>
        <Column name="State" class="wrap"><Cell kind={glyphOf(batch)} />{status.replace('_', ' ')} <span>{problemLines(batch)[0]}</span></Column>
        <Column name="Answered" kind="number" width="140px">{count(counts.completed)} of {count(counts.total)}</Column>
        <Column name="Failed" kind="number" width="72px">{count(counts.failed)}</Column>
        <Column name="Actions" kind="actions" width="180px">
          {#if !hasEnded(batch)}<Button aria-label="Cancel {nameOf(batch)}" busy={status === 'cancelling'} onclick={() => cancel(batch)}>Cancel</Button>{/if}
          {#if output}<Button aria-label="Responses of {nameOf(batch)}" onclick={() => save(output, `${id}-output.jsonl`)}>Responses</Button>{/if}
          {#if errors}<Button aria-label="Errors of {nameOf(batch)}" onclick={() => save(errors, `${id}-errors.jsonl`)}>Errors</Button>{/if}
        </Column>
      {/snippet}
    </DataTable>
  </Section>
{/if}

<Confirm bind:this={cancellation} confirm="Cancel the batch" cancel="Keep it running">
  <p>The requests that have finished keep their responses.</p>
</Confirm>
