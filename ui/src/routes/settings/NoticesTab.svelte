<script lang="ts">
  import { useMay, useSession } from '../../app/context.ts';
  import { Action } from '../../parts/action.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Confirm from '../../parts/Confirm.svelte';
  import CopyButton from '../../parts/CopyButton.svelte';
  import Problem from '../../parts/Problem.svelte';
  import NoticeTable from '../job/NoticeTable.svelte';

  const { http } = useSession();
  const may = useMay();
  const action = new Action();
  let shown = $state.raw<{ tenant: string; secret: string } | null>(null);
  let confirm: Confirm;
  const read = async (rotate: boolean) => (shown = await http.noticeSecret(undefined, rotate));
</script>

<div class="toolbar">
  <p class="quiet">Jobs, schedules and tenants name webhooks and mail addresses that are told of an end or a failure.</p>
  {#if may('GET /api/notices/secret')}
    <div class="end"><Button onclick={() => (shown ? confirm.open() : action.run(() => read(false)))}>{shown ? 'Replace' : 'Show'} the signing secret</Button></div>
  {/if}
</div>
{#if action.problem}<Problem problem={action.problem} />{/if}
{#if shown}<p>The webhooks of {shown.tenant} are signed with <code>{shown.secret}</code> <CopyButton text={shown.secret} what="the signing secret" /></p>{/if}
<NoticeTable />
<Confirm bind:this={confirm} title="Replace the signing secret?" confirm="Replace the secret" onconfirm={() => read(true)}>
  <p>Receivers that verify signatures refuse notices until they have the new secret. Those notices are retried.</p>
</Confirm>
