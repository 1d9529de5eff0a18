// A certified OpenID Connect provider for one test. Its own pages accept every name and password.
// Arguments: the port, and the addresses of the nodes, separated by commas.
import Provider from "oidc-provider";

const [port, nodes] = process.argv.slice(2);
const at = (path) => nodes.split(",").map((node) => `${node}${path}`);
const groups = { carl: ["sales"], zoe: [] };

const provider = new Provider(`http://127.0.0.1:${port}`, {
  clients: [{
    client_id: "shop",
    client_secret: "a+secret%of/the=test",
    redirect_uris: at("/login/callback"),
    post_logout_redirect_uris: at("/login"),
  }],
  // By the standard, the groups are then only at the UserInfo endpoint.
  claims: { openid: ["sub"], profile: ["groups"] },
  cookies: { keys: ["only for a test"] },
  findAccount: (_, id) => ({ accountId: id, claims: () => ({ sub: id, groups: groups[id] ?? [] }) }),
  features: { devInteractions: { enabled: true }, rpInitiatedLogout: { enabled: true } },
});
provider.listen(port, "127.0.0.1", () => console.log("ready"));
