<script lang="ts">
  import { useMay } from '../../app/context.ts';
  import { param } from '../../app/query-params.ts';
  import { useQuery } from '../../app/query.svelte.ts';
  import Tabs from '../../parts/Tabs.svelte';
  import AccountTab from './AccountTab.svelte';
  import KeysTab from './KeysTab.svelte';
  import NoticesTab from './NoticesTab.svelte';
  import PoolLimitsTab from './PoolLimitsTab.svelte';
  import PoolsTab from './PoolsTab.svelte';
  import ResourcesTab from './ResourcesTab.svelte';
  import SecretsTab from './SecretsTab.svelte';
  import StorageTab from './StorageTab.svelte';
  import TenantsTab from './TenantsTab.svelte';
  import TokensTab from './TokensTab.svelte';

  const may = useMay();

  const ACCOUNT = { value: 'account', text: 'Account', needs: 'GET /api/whoami', View: AccountTab };
  const TABS = [
    { value: 'keys', text: 'API keys', needs: 'GET /api/keys', View: KeysTab },
    { value: 'tokens', text: 'Enrolment tokens', needs: 'GET /api/tokens', View: TokensTab },
    { value: 'tenants', text: 'Tenants', needs: 'GET /api/tenants', View: TenantsTab },
    { value: 'storage', text: 'Storage', needs: 'GET /api/storage', View: StorageTab },
    { value: 'pools', text: 'Pools', needs: 'POST /api/pools', View: PoolsTab },
    { value: 'limits', text: 'Pool limits', needs: 'PUT /api/pools/:name', View: PoolLimitsTab },
    { value: 'resources', text: 'Resources', needs: 'GET /api/resources', View: ResourcesTab },
    { value: 'secrets', text: 'Secrets', needs: 'GET /api/secrets', View: SecretsTab },
    { value: 'notices', text: 'Notices', needs: 'GET /api/notices', View: NoticesTab },
    ACCOUNT,
  ];
  const query = useQuery({ tab: param.text(), find: param.text() });
  const tabs = $derived(TABS.filter(({ needs }) => may(needs)));
  const selected = $derived(tabs.find(({ value }) => value === query.current.tab) ?? tabs.find(({ value }) => value === 'keys') ?? ACCOUNT);
</script>

<div class="page">
  <h1 tabindex="-1">Settings</h1>
  <Tabs label="Settings" {tabs} selected={selected.value} onselect={(tab) => query.set({ tab, find: '' })}><selected.View /></Tabs>
</div>
