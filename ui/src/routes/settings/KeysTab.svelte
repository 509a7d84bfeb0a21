<script lang="ts">
  import type { KeySummary } from '#contract/api/access.ts';
  import { jobLimitsText } from '#contract/api/job-limits.ts';
  import { isSamePerson } from '#contract/api/person.ts';
  import { keyState, signInOf } from '#contract/api/key-state.ts';

  import { useNow, useSession } from '../../app/context.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import { param } from '../../app/query-params.ts';
  import { useQuery } from '../../app/query.svelte.ts';
  import { reactive } from '../../live/reactive.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Cell from '../../parts/Cell.svelte';
  import Chips from '../../parts/Chips.svelte';
  import Confirm from '../../parts/Confirm.svelte';
  import { type CsvColumns, csvTime } from '../../parts/csv.ts';
  import CsvButton from '../../parts/CsvButton.svelte';
  import FindField from '../../parts/FindField.svelte';
  import { count, dateTime } from '../../parts/format.ts';
  import Modal from '../../parts/Modal.svelte';
  import ReadState from '../../parts/ReadState.svelte';
  import { matchesSearch } from '../../parts/search.ts';
  import Column from '../../parts/table/Column.svelte';
  import DataTable from '../../parts/table/DataTable.svelte';
  import CreateButton from './CreateButton.svelte';
  import KeyLimits from './KeyLimits.svelte';
  import KeyWork from './KeyWork.svelte';
  import NewKey from './NewKey.svelte';

  const session = useSession();
  const identity = reactive(session.identity);
  const now = useNow();

  const POLL_MS = 10_000;
  const MAX_ROWS = 500;
  const GLYPHS = { valid: 'agreed', expired: 'blocked', revoked: 'failed' } as const;
  const FILTERS = [
    { value: 'valid', text: 'Valid' },
    { value: 'all', text: 'All' },
  ] as const;

  const query = useQuery({ state: param.oneOf(['valid', 'all'], 'valid'), find: param.text(), limit: param.text(), tenant: param.text() });
  const polled = usePolled(session.http.keys, () => [], POLL_MS);
  const stateOf = (key: KeySummary) => keyState(key, now.current);

  /** As in `corpgrid keys list`, ended sessions are left out. */
  const found = $derived(
    (polled.value ?? [])
      .filter((key) => (key.session !== true || stateOf(key) === 'valid') && matchesSearch(query.current.find, [key.name, key.id, key.tenant, key.role]))
      .toSorted((a, b) => b.createdAt - a.createdAt),
  );
  const lists = $derived({ all: found, valid: found.filter((key) => stateOf(key) === 'valid') });
  const keys = $derived(lists[query.current.state]);

  const columns: CsvColumns<KeySummary> = {
    id: (key) => key.id,
    name: (key) => key.name,
    tenant: (key) => key.tenant,
    role: (key) => key.role,
    state: stateOf,
    created: (key) => csvTime(key.createdAt),
    expires: (key) => csvTime(key.expiresAt),
    models: (key) => key.models?.join(),
    sign_in: signInOf,
  };

  let limited = $state.raw<KeySummary | null>(null);
  // The overview links to the limits of a person.
  $effect(() => {
    const { limit: name, tenant } = query.current;
    const key = lists.valid.find((one) => isSamePerson(one, { name, tenant }));
    if (key === undefined) return;
    limited = key;
    query.set({ limit: '', tenant: '' });
  });
  let revoking = $state.raw<KeySummary | null>(null);
  let confirm: Confirm;

  function askToRevoke(key: KeySummary): void {
    revoking = key;
    confirm.ask(`Revoke ${key.name}?`, () => session.http.revokeKey(key.id).then(polled.refresh));
  }
</script>

<p class="quiet">To invite a colleague, create a key and send its link.</p>
<div class="toolbar">
  <Chips label="Keys by state" chips={FILTERS.map((chip) => ({ ...chip, count: polled.value && lists[chip.value].length }))} chosen={query.current.state} href={(state) => query.href({ state })} />
  <FindField label="Find a key" value={query.current.find} onfind={(find) => query.set({ find })} />
  <div class="end">
    <CsvButton name="keys" {columns} rows={() => keys} />
    <CreateButton label="Create a key">
      {#snippet children(close)}<NewKey oncreated={() => polled.refresh()} onclose={close} />{/snippet}
    </CreateButton>
  </div>
</div>
<ReadState {polled} what="keys" />
{#if keys.length > 0}
  <DataTable rows={keys.slice(0, MAX_ROWS)} key={(key) => key.id}>
    {#snippet columns(key)}
      {const state = $derived(stateOf(key))}
      {const isOwn = $derived(key.id === identity.current?.keyId)}
      <Column name="Name" kind="header" width="22%" title={key.name}>{key.name}{#if isOwn || key.session}&nbsp;<span class="quiet">({isOwn ? 'this browser' : key.cli ? 'CLI sign-in' : 'browser session'})</span>{/if}</Column>
      <Column name="Id"><code>{key.id}</code></Column>
      <Column name="Tenant">{key.tenant}</Column>
      <Column name="Role" width="92px">{key.role}{key.pool === undefined ? '' : ` of ${key.pool}`}</Column>
      <Column name="State" width="96px"><Cell kind={GLYPHS[state]} />{state}</Column>
      <Column name="Expires">{key.expiresAt === undefined ? 'never' : dateTime(key.expiresAt)}</Column>
      <Column name="Models" title={key.models?.join(', ')}>{key.models?.join(', ') ?? (key.role === 'autoscaler' ? 'none' : 'all')}</Column>
      {#if keys.some(jobLimitsText)}<Column name="Job limits" class="wrap">{jobLimitsText(key) || 'none'}</Column>{/if}
      <Column name="Actions" kind="actions" width="140px">
        {#if state === 'valid'}
          <Button aria-label="Limits of {key.name}" onclick={() => (limited = key)}>Limits</Button>
          {#if !isOwn}<Button aria-label="Revoke {key.name}" onclick={() => askToRevoke(key)}>Revoke</Button>{/if}
        {/if}
      </Column>
    {/snippet}
  </DataTable>
  {#if keys.length > MAX_ROWS}<p class="quiet">These are the newest {MAX_ROWS} of {count(keys.length)} keys. Search for others, or export all.</p>{/if}
{:else if polled.value}
  <p class="quiet">No key matches.</p>
{/if}

<Confirm bind:this={confirm} confirm="Revoke the key">
  <p>Every request with this key will be refused. This cannot be undone.</p>
  {#if revoking}<KeyWork key={revoking} />{/if}
</Confirm>
{#if limited}
  {const key = $derived(limited)}
  <Modal title="Limits of {key.name}" item={key.id} onclose={() => (limited = null)}>
    {#snippet children(close)}<KeyLimits {key} onsaved={() => polled.refresh()} onclose={close} />{/snippet}
  </Modal>
{/if}
