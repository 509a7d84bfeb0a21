<script lang="ts">
  import { useSession } from '../../app/context.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Confirm from '../../parts/Confirm.svelte';
  import { count, dateTime } from '../../parts/format.ts';
  import ReadState from '../../parts/ReadState.svelte';
  import Column from '../../parts/table/Column.svelte';
  import DataTable from '../../parts/table/DataTable.svelte';
  import { ownerLabel } from '../devices/device-labels.ts';
  import CreateButton from './CreateButton.svelte';
  import NewToken from './NewToken.svelte';

  const { http } = useSession();
  const polled = usePolled(http.tokens, () => [], 10_000);

  let confirm: Confirm;
</script>

<div class="toolbar">
  <p class="quiet">A machine needs a token to join the grid. Used and expired tokens are not listed.</p>
  <div class="end">
    <CreateButton label="Create a token">
      {#snippet children(close)}<NewToken oncreated={() => polled.refresh()} onclose={close} />{/snippet}
    </CreateButton>
  </div>
</div>
<ReadState {polled} what="tokens" />
{#if polled.value?.length}
  <DataTable rows={polled.value} key={(token) => token.id}>
    {#snippet columns(token)}
      <Column name="Name" kind="header" width="22%" title={token.name}>{token.name}</Column>
      <Column name="Id"><code>{token.id}</code></Column>
      <Column name="Uses left" kind="number" width="92px">{count(token.usesLeft)}</Column>
      <Column name="Expires">{dateTime(token.expiresAt)}</Column>
      <Column name="Owner">{ownerLabel(token.principal)}</Column>
      <Column name="Pools" width="12%">{token.pools?.join(', ') ?? 'none'}</Column>
      <Column name="Trusted" width="80px">{token.trusted ? 'yes' : 'no'}</Column>
      <Column name="Actions" kind="actions" width="88px"><Button aria-label="Revoke {token.name}" onclick={() => confirm.ask(`Revoke ${token.name}?`, () => http.revokeToken(token.id).then(polled.refresh))}>Revoke</Button></Column>
    {/snippet}
  </DataTable>
{:else if polled.value}
  <p>There is no valid token.</p>
{/if}

<Confirm bind:this={confirm} confirm="Revoke the token">
  <p>No more machines can join with this token. Devices that joined with it stay enrolled.</p>
</Confirm>
