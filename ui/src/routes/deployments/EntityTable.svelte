<script lang="ts">
  import type { DeploymentAddress } from '#sdk/client/api/deployments.ts';

  import { useNow, useSession } from '../../app/context.ts';
  import { deploymentHref } from '../../app/links.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import { param } from '../../app/query-params.ts';
  import { useQuery } from '../../app/query.svelte.ts';
  import { ago, bytes, count, orDash } from '../../parts/format.ts';
  import ReadState from '../../parts/ReadState.svelte';
  import SelectField from '../../parts/SelectField.svelte';
  import Column from '../../parts/table/Column.svelte';
  import DataTable from '../../parts/table/DataTable.svelte';
  import TextField from '../../parts/TextField.svelte';

  /** One page of a deployment's entities, by kind and id. */
  const { at, kinds }: { at: DeploymentAddress; kinds: readonly string[] } = $props();
  const PAGE = 100;
  const FIRST_PAGE = { afterKind: '', afterId: '' };
  const now = useNow();
  const { http } = useSession();
  const query = useQuery({ kind: param.text(), find: param.text(), afterKind: param.text(), afterId: param.text() });
  const { kind, find, afterKind, afterId } = $derived(query.current);
  const polled = usePolled(http.entities, () => [at, { kind: kind || undefined, prefix: find || undefined, ...(afterId && { afterKind, afterId }), limit: PAGE + 1 }]);
  const rows = $derived(polled.value?.slice(0, PAGE) ?? []);
  const last = $derived(polled.value?.length === PAGE + 1 ? rows.at(-1) : undefined);
  const options = $derived([{ value: '', text: 'All kinds' }, ...kinds.map((value) => ({ value, text: value }))]);
</script>

<div class="toolbar">
  <SelectField label="Kind" {options} bind:value={() => kind, (value) => query.set({ kind: value, ...FIRST_PAGE })} />
  <TextField label="Id begins with" maxlength={200} bind:value={() => find, (value) => query.set({ find: value, ...FIRST_PAGE })} />
</div>
{#if polled.problem || polled.value === null}
  <ReadState {polled} what="entities" rows={6} />
{:else if rows.length === 0}
  <p class="quiet">{kind || find || afterId ? 'No entity matches.' : 'No entities yet. One is stored when it saves a state or sets a timer.'}</p>
{:else}
  <DataTable {rows} key={(entity) => `${entity.kind}\n${entity.id}`}>
    {#snippet columns(entity)}
      <Column name="Id" kind="header" class="row-link"><a href={deploymentHref(at, entity)}>{entity.id}</a></Column>
      <Column name="Kind" width="14%">{entity.kind}</Column>
      <Column name="Turns" kind="number" width="9%">{count(entity.turns)}</Column>
      <Column name="Queued" kind="number" width="9%">{count(entity.queued)}</Column>
      <Column name="Crashes" kind="number" width="9%">{count(entity.crashes)}</Column>
      <Column name="State" kind="number" width="9%">{bytes(entity.stateBytes)}</Column>
      <Column name="Device" width="15%">{orDash(entity.deviceName ?? entity.device)}</Column>
      <Column name="Last turn" width="12%">{ago(entity.activeAt, now.current)}</Column>
    {/snippet}
  </DataTable>
{/if}
{#if afterId || last}
  <nav class="toolbar" aria-label="Pages of entities">
    {#if afterId}<a href={query.href(FIRST_PAGE)}>First page</a>{/if}
    {#if last}<a href={query.href({ afterKind: last.kind, afterId: last.id })}>Next page</a>{/if}
  </nav>
{/if}
