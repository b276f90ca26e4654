import "uplot/dist/uPlot.min.css";
import "./styles/theme.css";
import "./styles/layout.css";
import "./styles/controls.css";
import "./styles/data.css";
import "./styles/events.css";
import "./styles/workflow.css";
import { render } from "preact";
import { useErrorBoundary } from "preact/hooks";
import { LoadState, PageHeader } from "./components/layout";
import { Shell } from "./components/shell";
import { usePoll } from "./state/poll";
import { route } from "./state/route";
import { readsAll, refreshSession, session } from "./state/session";
import { Heartbeat } from "./state/stream";
import { ClusterView } from "./views/cluster";
import { EventView } from "./views/event";
import { EventEditorView } from "./views/event-editor";
import { EventsView } from "./views/events";
import { JobView } from "./views/job";
import { JobsView } from "./views/jobs";
import { LoginView } from "./views/login";
import { OverridesView } from "./views/overrides";
import { OverviewView } from "./views/overview";
import { PoolView } from "./views/pool";
import { PoolsView } from "./views/pools";
import { QuotaView } from "./views/quota";
import { QuotasView } from "./views/quotas";
import { SystemView } from "./views/system";
import { TenantView } from "./views/tenant";

function View({ section, id, view, tenant }: Record<"section" | "id" | "view" | "tenant", string>) {
  const failure: unknown = useErrorBoundary((error) => console.error(error))[0];
  if (failure) return <PageHeader title="This page failed" subtitle="Reload it to try again." />;
  switch (section) {
    case "overview":
      return <OverviewView />;
    case "pools":
      return id ? <PoolView id={id} /> : <PoolsView />;
    case "quotas":
      if (tenant) return <TenantView name={id} tenant={tenant} />;
      return id ? <QuotaView id={id} /> : <QuotasView />;
    case "overrides":
      return <OverridesView />;
    case "jobs":
      return id ? <JobView id={id} /> : <JobsView />;
    case "events":
      if (view === "edit") return <EventEditorView id={id} />;
      return id ? <EventView id={id} /> : <EventsView />;
    case "cluster":
      return <ClusterView />;
    case "system":
      return <SystemView id={id} />;
    default:
      return <PageHeader title="Page not found" parent="overview" />;
  }
}

function Connecting() {
  return (
    <main>
      <LoadState {...usePoll("session", refreshSession)} />
    </main>
  );
}

function App() {
  const current = session.use();
  const { section, id, view, tenant, path } = route.use();
  if (!current) return <Connecting />;
  if (!current.role || current.role === "billing" || section === "login") return <LoginView />;
  const streams = id
    ? ["overview", "pools", "quotas"]
    : ["overview", "pools", "quotas", "jobs", readsAll(current.read) && "system"];
  return (
    <Shell>
      {(tenant || !streams.includes(section)) && <Heartbeat />}
      <View key={path} section={section} id={id} view={view} tenant={tenant} />
    </Shell>
  );
}

render(<App />, document.getElementById("app")!);
