// Keeps the page about replication true while it is looked at.
import { keepTrue } from "./live.js";

keepTrue();
